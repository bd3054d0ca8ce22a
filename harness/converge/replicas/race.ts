// Generates steps that make two message handlers race on one replica, by delivering a second message while the first is
// being handled. Purely random steps rarely do this, because they usually run a sync to completion.
import type { Random } from "../../core/random-stream.ts";
import { REGION_IDS } from "../world/region.ts";
import type { DeviceCluster } from "./devices.ts";
import { type AppStep, type CallDuringDelivery, MAX_MICROTASK_DELAY } from "./steps.ts";

/**
 * The second message in a race: a duplicate of the first (`repeat`), or the next message for the same receiver
 * (`receive`).
 */
type RacingMessageKind = Exclude<CallDuringDelivery["call"], "sync">;

/**
 * The generator stops racing messages after this many deliveries, because a polling client never runs out of messages.
 */
const MAX_RACE_MESSAGES = 12;
/**
 * To race with a message handler, a second message is delivered after the handler has awaited between zero and this
 * many timers.
 */
const MAX_TIMERS_BEFORE_SECOND_MESSAGE = 8;

export class MessageRaceGenerator {
  private readonly devices: DeviceCluster;
  private readonly random: Random;
  /** The replicas that have made a change and must still start a sync, which produces the messages to race. */
  private writers: string[] = [];
  private racingCall: RacingMessageKind = "receive";
  private messagesLeft = 0;

  constructor(devices: DeviceCluster, random: Random) {
    this.devices = devices;
    this.random = random;
  }

  begin(writers: readonly string[], racingCalls: readonly RacingMessageKind[]): void {
    const { application, network, world } = this.devices;
    const { transfer, definition } = application;
    const mayRepeat =
      (world.hasServer && network.mayRepeat("request")) ||
      (definition.receive !== undefined && network.mayRepeat("message")) ||
      (transfer !== undefined && network.mayRepeat("state"));
    const possible = racingCalls.filter((racingCall) => racingCall !== "repeat" || mayRepeat);
    if (possible.length === 0) return;
    this.racingCall = this.draw(possible);
    this.writers = transfer || definition.sync ? [...new Set(writers)] : [];
    this.messagesLeft = MAX_RACE_MESSAGES;
  }

  beginSometimes(writers: readonly string[], racingCalls: readonly RacingMessageKind[]): void {
    if (this.random.below(2) === 0) this.begin(writers, racingCalls);
  }

  choose(id: number): AppStep | undefined {
    if (this.messagesLeft === 0) return undefined;
    const { network, world } = this.devices;
    const region = this.writers.shift();
    if (region !== undefined) {
      const peer = world.hasServer || region !== REGION_IDS[0] ? 0 : 1;
      return { event: "sync", id, region, to: REGION_IDS[peer]!, deliveries: 0 };
    }
    const ready = network.listInFlight().filter((message) => network.canArrive(message));
    // Responses are delivered first, so that both clients send their next requests and those can race too.
    const answer = ready.find((message) => ["answer", "error"].includes(network.open(message).kind));
    const message = answer ?? ready[0];
    this.messagesLeft = message === undefined ? 0 : this.messagesLeft - 1;
    if (message === undefined) return undefined;
    const beside = answer === undefined ? this.chooseOverlapPoint() : undefined;
    return { event: "arrive", id, ...network.name(message), beside };
  }

  /**
   * Chooses at which `await` of a message handler a second message arrives. The position is counted in timers and
   * microtasks instead of elapsed time, so that short waits are hit as often as long ones.
   */
  private chooseOverlapPoint(): CallDuringDelivery {
    const { random } = this;
    const { application, time } = this.devices;
    const hasTimers = application.profile?.hasTimers || time.hadTimers;
    const timers = hasTimers
      ? this.draw([0, 0, 0, 1, 1 + random.below(2), 1 + random.below(MAX_TIMERS_BEFORE_SECOND_MESSAGE)])
      : 0;
    const turns = this.draw([0, 0, random.below(4), random.below(MAX_MICROTASK_DELAY), MAX_MICROTASK_DELAY + 1]);
    return { call: this.racingCall, isFirst: false, turns, timers };
  }

  private draw<Item>(items: readonly Item[]): Item {
    return items[this.random.below(items.length)]!;
  }
}
