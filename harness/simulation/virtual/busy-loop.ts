import { relative } from "node:path";
import { NO_BUSY_LOOP } from "../../contracts/command-fault.ts";
import { captureDeepStack } from "../../traffic/places/caller.ts";
import { findUserCodeLocation, isHoldfastFile } from "../../traffic/places/places.ts";
import { withLuaScriptTitles } from "../../traffic/timeline.ts";
import type { Scene } from "../scene/scene.ts";
import type { VirtualProcess, VirtualTime } from "../time/virtual-time.ts";

/** The number of stack samples taken from a busy loop, enough to cover all of its parts. */
export const STACK_SAMPLES = 200;
const MAX_FRAMES = 8;
const MAX_COMMANDS = 4;
/** A command is reported as part of a busy loop only if the process sent it at least this many times. */
const MIN_REPEATS = 100;

/**
 * Picks the most useful stack sample, preferring one with user code and then the deepest, and returns its frames
 * without Holdfast's and Node's.
 */
export function showStack(stacks: readonly string[]): { frames: string[]; place: string | undefined } {
  const shown = stacks.map((stack) => ({
    place: findUserCodeLocation(stack),
    frames: stack.split("\n").filter((line) => /^ +at (.* \(|async )?(file:|\/)/.test(line) && !isHoldfastFile(line)),
  }));
  shown.sort((a, b) => Number(!a.place) - Number(!b.place) || b.frames.length - a.frames.length);
  const { frames = [], place } = shown[0] ?? {};
  const shorten = (frame: string) =>
    frame.trim().replace(/(?<=[( ])(?:file:\/\/)?(\/.*?)(?=:\d+:\d+\)?$)/, (_, file) => relative(".", file));
  return { frames: frames.slice(-MAX_FRAMES).map(shorten), place };
}

/**
 * Reports a busy loop, with its repeated commands and a stack.
 * @param what the message text that follows the process name
 */
export function violateBusyLoop(scene: Scene, process: string, what: string, stacks: readonly string[]): void {
  const { frames, place } = showStack(stacks);
  const repeated = scene.traffic
    .countCommands(process)
    .filter(({ count }) => count >= MIN_REPEATS)
    .slice(0, MAX_COMMANDS)
    .map(({ command, count }) => `It sent ${withLuaScriptTitles(command)} ${count.toLocaleString("en")} times.`);
  const message = [`${process} ${what}`, ...repeated, ...frames].join("\n");
  scene.violate({ property: NO_BUSY_LOOP, message, place, atMs: scene.stage.nowMs() }, process);
}

/** Describes a slow run's progress, and its most frequently repeated command. */
export function describeBusiest({ stage, switchboard, traffic }: Scene, events: number): string {
  const [most] = switchboard.actors
    .flatMap(({ name }) => traffic.countCommands(name).map((sent) => ({ name, ...sent })))
    .sort((a, b) => b.count - a.count);
  const what =
    most && most.count >= MIN_REPEATS
      ? `${most.name} sent ${withLuaScriptTitles(most.command)} ${most.count.toLocaleString("en")} times`
      : `${events.toLocaleString("en")} timers and other events`;
  return `${what} in ${Math.round(stage.nowMs() / 1_000)} s`;
}

/** Detects busy loops, by rate-limiting each process's events with a leaky bucket that the schedule's budget sizes. */
export class EventCounter {
  events = 0;
  /** Whether a detected busy loop stopped once the faults were healed. */
  hasLoopEnded = false;
  private readonly buckets = new Map<VirtualProcess, { level: number; atMs: number }>();
  private readonly scene: Scene;
  private readonly time: VirtualTime;
  /** The process that exceeded its event budget. It runs a little longer, so that its stacks can be sampled. */
  private caught: { process: VirtualProcess; stacks: string[]; eventsLeft: number } | undefined;
  /**
   * Set while the run continues with faults healed, to see whether the busy loop stops. If `eventsLeft` runs out, the
   * loop counts as endless.
   */
  private healed: { eventsLeft: number; inThisSecond: number } | undefined;

  constructor(scene: Scene, time: VirtualTime) {
    this.scene = scene;
    this.time = time;
  }

  /** Whether the run is continuing after its violation, to see if the busy loop stops once the faults are healed. */
  get isWatchingLoop(): boolean {
    return this.healed !== undefined && this.healed.eventsLeft > 0 && !this.hasLoopEnded;
  }

  /** Counts an event against the process's budget, to detect busy loops. */
  count(process: VirtualProcess): void {
    const { scene, time, caught, healed } = this;
    const { budget } = scene.order.schedule;
    this.events += 1;
    if (!budget || scene.mayBeBusy) return;
    if (healed) {
      healed.eventsLeft -= 1;
      if (caught?.process === process) healed.inThisSecond += 1;
      return;
    }
    if (caught?.process === process && --caught.eventsLeft === 0) this.report();
    if (caught) return;
    const { nowMs } = time;
    const bucket = this.buckets.getOrInsertComputed(process, () => ({ level: 0, atMs: nowMs }));
    bucket.level = Math.max(0, bucket.level - ((nowMs - bucket.atMs) * budget.eventsPerSecond) / 1_000) + 1;
    bucket.atMs = nowMs;
    if (bucket.level <= budget.events) return;
    const stacks: string[] = [];
    this.caught = { process, stacks, eventsLeft: STACK_SAMPLES };
    time.onSchedule = () => {
      if (time.current === process && stacks.length < STACK_SAMPLES) stacks.push(captureDeepStack());
    };
  }

  private report(): void {
    const { process, stacks } = this.caught!;
    const { scene } = this;
    if (scene.isOver) return;
    const { events, eventsPerSecond } = scene.order.schedule.budget!;
    const [most, rate] = [events, eventsPerSecond].map((count) => count.toLocaleString("en"));
    const what = `is in a busy loop: it ran ${most} events more than the limit of ${rate} per second, which is based on the run without faults.`;
    violateBusyLoop(scene, process.name, what, stacks);
    // Check whether the loop stops without faults, except when recording a timeline, which must end at the violation.
    if (scene.traffic.struck.length > 0 && !scene.timeline) this.healAndWatch(events, eventsPerSecond);
  }

  private healAndWatch(events: number, eventsPerSecond: number): void {
    const { stage, faults } = this.scene;
    const healed = { eventsLeft: events, inThisSecond: 0 };
    this.healed = healed;
    const poll = () => {
      this.hasLoopEnded = healed.inThisSecond <= eventsPerSecond;
      healed.inThisSecond = 0;
      stage.after(1_000, poll);
    };
    stage.after(0, () => faults.healAll());
    stage.after(1_000, poll);
  }
}
