import type { ArmRound, Finding } from "../../contracts/check.ts";
import type { CommandDetail } from "../../contracts/history.ts";
import type { ScenarioLock } from "../../contracts/scenario.ts";
import { type RandomStream, randomStream } from "../../core/random-stream.ts";
import { classOf, showHarm } from "../../lock/checks/registry.ts";
import { indexRound } from "../../lock/checks/round-index.ts";
import { senderOfCommand } from "../../lock/checks/trace-senders.ts";
import { type Cause, groupByCause, tagOf } from "../../results/causes.ts";
import {
  drawSchedule,
  type Holder,
  type Moment,
  provoke,
  rivalry,
  type Schedule,
  smallerThan,
  varySchedule,
  withOneFault,
  withOwnKeys,
} from "./schedule.ts";

/** What came of one schedule. */
export interface Played {
  /** What the checks found; `inherent`: it does not speak against the lock. */
  findings: readonly Finding[];
  round: ArmRound;
}

/** A way in which the lock breaks a promise, in the smallest schedule that shows it. */
export interface Defect {
  /** `exclusion: broken promise`: the finding that the other findings follow from. */
  tag: string;
  /** Every lock has this limit. */
  inherent: boolean;
  /** The findings of this defect in `schedule`. They have one cause. */
  findings: readonly Finding[];
  schedule: Schedule;
  /** Faults of the schedule in which it was seen first. */
  faultsBefore: number;
  /** Number of that schedule. */
  foundAfter: number;
  foundAfterMs: number;
}

/** How much was tried by now. */
export interface Tried {
  schedules: number;
  /** Orders in which the key went from one worker to the next, and how each call ended. */
  takeOverOrders: number;
  /** Number of the schedule that showed the last new order. */
  lastNewOrder: number;
}

export interface SearchOptions {
  lock: ScenarioLock;
  seed: number;
  /** Only this one is played, in place of those that are drawn. */
  schedule?: Schedule | undefined;
  /** Undefined: there can be no such schedule, since its faults get in each other's way. */
  play(schedule: Schedule): Promise<Played | undefined>;
  /** Called with the number of each schedule that counts as tried. Those that only shrink a defect do not count. */
  onTried?(schedules: number): void;
  /** Called once for each defect. */
  onDefect(defect: Defect): void;
  /** How long to search. To shrink what was found may take a quarter of this time more. */
  timeMs: number;
  elapsedMs(): number;
}

/** How many schedules that showed a new order are kept, to go on from. */
const MAX_KEPT = 200;
/** At most this many schedules test whether one suspicion leads to harm. */
const MAX_PROVOCATIONS = 60;

/** Plays one schedule after the other, and shrinks each that shows a defect of a new kind. */
export async function search(options: SearchOptions): Promise<Tried> {
  const { lock, seed, schedule: only, play, onTried, onDefect, timeMs, elapsedMs } = options;
  const told = new Set<string>();
  const orders = new Set<string>();
  const kept: Schedule[] = [];
  const provocations: Schedule[] = [];
  const provoked = new Map<string, number>();
  const commands = new Set<string>();
  const tried: Tried = { schedules: 0, takeOverOrders: 0, lastNewOrder: 0 };
  const nextSchedule = (draws: number, random: RandomStream): Schedule => {
    const goesOn = kept.length > 0 && draws % 3 === 2;
    const names = [...commands];
    return goesOn ? varySchedule(random.pick(kept), random, lock, names) : drawSchedule(random, lock, names);
  };
  const first = only ? undefined : await oneFaultEach(options);
  for (let draws = 0; draws === 0 || (!only && elapsedMs() < timeMs); draws++) {
    const random = randomStream(seed, "schedule", draws);
    const provocation = draws % 2 === 1 ? provocations.pop() : undefined;
    const next = only ?? provocation ?? first?.next().value ?? nextSchedule(draws, random);
    const schedule = lock.capabilities.oncePerKey ? withOwnKeys(next) : next;
    const played = await play(schedule);
    if (!played) continue;
    tried.schedules += 1;
    onTried?.(tried.schedules);
    for (const name of commandsIn(played.round)) commands.add(name);
    const order = takeOverOrder(played.round);
    // A schedule that provokes harm has many more jobs. One that went on from it would have more still.
    if (!provocation && !orders.has(order)) {
      orders.add(order);
      tried.takeOverOrders = orders.size;
      tried.lastNewOrder = tried.schedules;
      kept.push(schedule);
      if (kept.length > MAX_KEPT) kept.shift();
    }
    for (const cause of groupByCause(played.findings, classOf)) {
      const tag = tagOf(cause.root);
      const isProven = isProvenBy(cause, played);
      // Harm may still come of a suspicion, and of a limit that all locks have: if another worker had wanted the key, the lock might have let it in.
      const mayDoHarm = cause.inherent || (!isProven && !told.has(tag));
      const count = provoked.get(tag) ?? 0;
      if (mayDoHarm && !provocation && count < MAX_PROVOCATIONS) {
        const moments = momentsOf(findingsOf(cause, played), played.round);
        const provoking = moments.flatMap((moment) => provoke(schedule, moment, random));
        provoked.set(tag, count + provoking.length);
        provocations.push(...provoking);
      }
      if (told.has(tag) || !isProven) continue;
      told.add(tag);
      const seen = { schedule, findings: findingsOf(cause, played) };
      const found = { foundAfter: tried.schedules, foundAfterMs: elapsedMs(), faultsBefore: schedule.faults.length };
      onDefect({
        tag,
        inherent: cause.inherent,
        ...(only ? seen : await shrink(seen, tag, options)),
        ...found,
      });
    }
  }
  return tried;
}

/** What is tried before anything is left to chance: each command of a worker goes wrong once while others want its key. */
async function oneFaultEach({ lock, play }: SearchOptions): Promise<Iterator<Schedule, undefined> | undefined> {
  const schedule = rivalry(lock);
  const played = await play(schedule);
  const holder = played && holderIn(played.round);
  return holder && withOneFault(schedule, holder, lock.capabilities.nodes);
}

/** The worker that had the lock first, and its commands. */
function holderIn(round: ArmRound): Holder | undefined {
  const { worker, key } = round.events.find(({ op, phase }) => op === "acquire" && phase === "ok") ?? {};
  if (worker === undefined) return undefined;
  const index = indexRound(round);
  const own = index.trace.filter((event) => event.key === key && senderOfCommand(index, event) === worker);
  return { worker, commands: commandsIn({ events: own }) };
}

/** A suspicion counts as a defect only if it led to harm. */
const isProvenBy = (cause: Cause, played: Played): boolean => cause.inherent || showHarm(findingsOf(cause, played));

/** The last moments of what looks wrong, or the end of a lease, with the command and the jobs that held the lock then. */
function momentsOf([finding]: readonly Finding[], { events }: ArmRound): Moment[] {
  const startNs = events.find(({ op, outcome }) => op === "round" && outcome === "load-start")?.atNs ?? 0;
  const evidence = finding?.evidence ?? [];
  const lease = evidence.find(({ promiseEndsAtNs }) => promiseEndsAtNs !== undefined);
  const moments = lease ? [{ atNs: lease.promiseEndsAtNs!, detail: undefined }] : evidence.slice(-2);
  return moments.map(({ atNs, detail }) => {
    const holders = new Set<string | undefined>();
    for (const { op, phase, job, atNs: thenNs } of events) {
      if (thenNs > atNs) break;
      if (op === "acquire" && phase === "ok") holders.add(job);
      if (op === "release" && phase === "invoke") holders.delete(job);
    }
    const { command, worker } = (detail ?? {}) as { command?: string; worker?: number };
    const sent = command === undefined || worker === undefined ? undefined : { command, worker };
    return { atMs: Math.max(0, Math.floor((atNs - startNs) / 1e6)), holders, sent };
  });
}

const findingsOf = (cause: Cause, { findings }: Played) =>
  findings.filter((finding) => cause.findings.some((other) => other === finding));

/** Leaves out whatever the defect does not need. */
async function shrink(
  found: Pick<Defect, "schedule" | "findings">,
  tag: string,
  options: SearchOptions,
): Promise<Pick<Defect, "schedule" | "findings">> {
  const { play, timeMs, elapsedMs } = options;
  for (const schedule of smallerThan(found.schedule)) {
    if (elapsedMs() > 1.25 * timeMs) return found;
    const played = await play(schedule);
    const same =
      played &&
      groupByCause(played.findings, classOf).find((cause) => tagOf(cause.root) === tag && isProvenBy(cause, played));
    if (same) return await shrink({ schedule, findings: findingsOf(same, played) }, tag, options);
  }
  return found;
}

/** The commands that the lock sent for its keys. `EVAL` stands for scripts sent by their hash, too. */
const commandsIn = ({ events }: Pick<ArmRound, "events">): string[] =>
  events.flatMap(({ op, key, detail }) => {
    const { kind, client, command } = (detail ?? {}) as Partial<CommandDetail>;
    const isOfLock =
      op === "trace" && key !== undefined && kind === "command" && client !== "lua" && client !== "fault";
    return isOfLock && command !== undefined ? [command === "EVALSHA" ? "EVAL" : command] : [];
  });

/** Who got the key after whom, and how each call ended, without the times. */
const takeOverOrder = ({ events }: ArmRound): string =>
  events
    .filter(({ op, phase }) => phase !== "invoke" && ["acquire", "release", "lost", "extend"].includes(op))
    .map(({ op, worker, outcome }) => `${op}${worker}${outcome}`)
    .join(" ");
