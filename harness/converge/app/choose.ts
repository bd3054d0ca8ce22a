// Turns the integers of a generated schedule into the steps of an application.
import { Random } from "../../core/random-stream.ts";
import {
  EVENT_KINDS,
  type EventKind,
  eventCount,
  HEAD,
  HEADER,
  KIND,
  SAME_OPERATION,
  STRIDE,
} from "../schedule/schedule.ts";
import { EVENTS } from "../world/events.ts";
import { type RecordedStep, recordStep } from "../world/recorded-steps.ts";
import { REGION_IDS } from "../world/region.ts";
import type { Application } from "./application.ts";
import type { Devices } from "./devices.ts";
import { type ActionStep, type Beside, MICROTASK_TURNS, makeWait, WAITS_MS, WHOLE_SYNC } from "./steps.ts";

export const listAppKinds = ({ definition }: Application): ReadonlySet<EventKind> =>
  new Set<EventKind>([
    "operation",
    "clock",
    "send",
    "deliver",
    "again",
    "lose",
    "cut",
    "heal",
    ...(definition.save ? (["restart"] as const) : []),
  ]);

/** A schedule of more events is a long one. Mostly one action fills it, so that it reaches hundreds of rows. */
const LONG_EVENTS = 200;
const DELIVERIES = [0, 0, 0, 1, 2, 3, WHOLE_SYNC, WHOLE_SYNC];

/** Each schedule leaves out some actions and faults. So a frequent failure does not hide the others. */
export class Chooser {
  private readonly devices: Devices;
  private readonly schedule: Int32Array;
  private readonly random: Random;
  /** A more frequent action is in the list several times. */
  private readonly actions: readonly string[];
  private readonly hasOneWriter: boolean;
  private readonly hasClockFaults: boolean;
  private readonly hasOverlaps: boolean;
  private readonly picksFromFew: boolean;
  /** Later actions often hide a wrong value. So a third of the schedules stop early. */
  private readonly events: number;
  private last: ActionStep | undefined;

  constructor(devices: Devices, schedule: Int32Array) {
    const events = eventCount(schedule);
    const { actions, habits } = devices.application;
    const random = new Random().seed(schedule[HEAD.random]!, schedule[HEAD.finish]!);
    const isLong = events > LONG_EVENTS;
    this.devices = devices;
    this.schedule = schedule;
    this.random = random;
    const favourite = this.draw(actions);
    const others = random.below(2) === 0 ? actions : actions.filter(() => random.below(2) === 0);
    this.actions = [...others, ...Array<string>(isLong ? 4 * actions.length : 1).fill(favourite)];
    this.hasOneWriter = random.below(4) === 0;
    this.hasClockFaults = random.below(2) === 0;
    this.hasOverlaps = random.below(2) === 0 && habits?.isAsync === true;
    this.picksFromFew = random.below(2) === 0 && !isLong;
    this.events = random.below(3) === 0 && !isLong ? 4 + random.below(events) : events;
  }

  /** Undefined: there is nothing to do. */
  choose(event: number): RecordedStep | undefined {
    if (event >= this.events) return undefined;
    const { random, schedule } = this;
    const { world, network, replicas } = this.devices;
    const at = HEADER + event * STRIDE;
    const [kind, a, b] = [EVENT_KINDS[schedule[at]!]!, schedule[at + 1]!, schedule[at + 2]!];
    const id = event + 1;
    const { index } = replicas[a % replicas.length]!;
    const region = REGION_IDS[index]!;
    if (kind === "operation") return this.chooseAction(id, region, b === SAME_OPERATION);
    if (kind === "restart") return { event: "restart", region };
    if (kind === "send") {
      const peer = world.hasServer ? 0 : (index + 1 + (b % (replicas.length - 1))) % replicas.length;
      return { event: "sync", id, region, to: REGION_IDS[peer]!, deliveries: this.draw(DELIVERIES) };
    }
    if (kind === "clock" && (!this.hasClockFaults || random.below(3) === 0)) return makeWait(id, this.draw(WAITS_MS));
    const isMessage = kind === "deliver" || kind === "again" || kind === "lose";
    if (!EVENTS[KIND[kind]]!.choose(world, isMessage ? random.below(2 ** 20) : a, b, 0)) return undefined;
    if (!isMessage) return recordStep(world, kind);
    const name = network.name(world.action.message);
    if (kind === "deliver") return { event: "arrive", id, ...name, beside: this.chooseBeside("receive") };
    return { event: kind === "again" ? "repeat" : "drop", id, ...name };
  }

  private chooseAction(id: number, region: string, repeats: boolean): ActionStep {
    const { last, random } = this;
    const same = repeats ? last : undefined;
    this.last = {
      event: "action",
      id,
      region: this.hasOneWriter && last ? last.region : region,
      name: same?.name ?? this.draw(this.actions),
      seed: same?.seed ?? 2 * random.below(2 ** 24) + Number(this.picksFromFew && random.below(4) > 0),
      picks: [],
      beside: this.chooseBeside(random.below(3) === 0 ? "sync" : "receive"),
    };
    return this.last;
  }

  private chooseBeside(call: Beside["call"]): Beside | undefined {
    const { random } = this;
    if (!this.hasOverlaps || random.below(2) === 0) return undefined;
    const turns = this.draw([
      0,
      random.below(4),
      random.below(MICROTASK_TURNS),
      MICROTASK_TURNS + 1 + random.below(12),
    ]);
    return { call, isFirst: random.below(2) === 0, turns };
  }

  private draw<Item>(items: readonly Item[]): Item {
    return items[this.random.below(items.length)]!;
  }
}
