import { basename } from "node:path";
import { inspect, stripVTControlCharacters } from "node:util";
import { describeAtMoment, type Moment, NO_BUSY_LOOP } from "../../contracts/command-fault.ts";
import type { OutputLine, ProcessExit, ProcessMessage } from "../../contracts/simulation.ts";
import { HarnessError, UsageError } from "../../core/errors.ts";
import { redactAndTruncate, redactObservedSecretsIn, redactSecretsIn } from "../../core/secrets.ts";
import { clearObservedSecrets, listObservedSecrets } from "../../core/seen-secrets.ts";
import { looksLikeError } from "../../core/words.ts";
import type { TimelineEntry } from "../../results/simulation-schema.ts";
import type { ScheduleRunRequest, ScheduleRunResult, VerdictCaveats } from "../../search/observed.ts";
import {
  errorToViolation,
  findUserSourceLocation,
  isAssertionError,
  NO_CRASH_PROPERTY,
  RUNS_TO_END_PROPERTY,
  readAssertionSource,
  type Violation,
} from "../../search/properties.ts";
import { findUserCodeLocation, listSourceMappedStackFrames } from "../../traffic/places/places.ts";
import { type RecordedTimelineEntry, Timeline, withLuaScriptTitles } from "../../traffic/timeline.ts";
import type { PropertyEvidence } from "../../verdict/evidence.ts";
import { coversFinding, uniqueFaultNames } from "../../verdict/finding-key.ts";
import type { Actor, ActorEvents } from "./actor.ts";
import { AimedFaults } from "./aimed-faults.ts";
import { BoundedLog } from "./bounded-log.ts";
import type { SimulationStage } from "./stage.ts";
import { Steering } from "./steering.ts";
import { Switchboard } from "./switchboard.ts";
import { TEST, Traffic } from "./traffic.ts";

/** How many of a crashed process's last output lines are searched for its error message. */
const LAST_LINES = 30;

interface Invariant {
  name: string;
  check: () => unknown;
  isBroken?: boolean;
}

export interface Crash {
  /** The location in the user's code from the error's stack, such as `server.mjs:7`. */
  line: string | undefined;
  /** The uncaught error, or undefined if the process called `process.exit`. */
  error: unknown;
  isRejection: boolean;
}

/**
 * The state of one simulation run, in virtual or real time. A scene owns the processes and connection routing
 * (`switchboard`), the command log (`traffic`), the fault injector and the properties. It ends at the first new
 * violation, and `observed` returns the result. The user's test drives it through the `sim` object of `sim.ts`.
 */
export class Scene {
  readonly stage: SimulationStage;
  readonly order: ScheduleRunRequest;
  readonly seed: number;
  readonly switchboard: Switchboard;
  readonly faults: AimedFaults;
  readonly traffic: Traffic;
  readonly steering: Steering | undefined;
  readonly output = new BoundedLog<OutputLine>(() => this.giveUp(isTooLong("output")));
  readonly messages = new BoundedLog<ProcessMessage>(() => this.giveUp(isTooLong("messages")));
  readonly exits: ProcessExit[] = [];
  readonly invariants: Invariant[] = [];
  readonly situations: { name: string; isReached: () => unknown; wasReached: boolean }[] = [];
  readonly checked = new Set([RUNS_TO_END_PROPERTY]);
  /** For each property by name, counts of what this run exercised. A property needs that evidence to pass. */
  readonly support = new Map<string, PropertyEvidence>();
  readonly timeoutsMs = new Set<number>();
  /** Called when a process begins to listen, or ends. */
  readonly onListening = new Set<() => void>();
  /**
   * `runs` counts the `sim.run` calls in progress. `windowMs` sums the planned durations of all `sim.run` calls so far.
   */
  runs = 0;
  windowMs = 0;
  hasSettled = false;
  hasWaitedForStart = false;
  /** The number of `sim.inject` calls so far. */
  injections = 0;
  isChecking = false;
  isOver = false;
  /** An error that invalidates the run instead of violating a property, such as misuse of the `sim` API. */
  error: unknown;
  readonly timeline: Timeline | undefined;
  scenarios: unknown;
  loads: ScheduleRunResult["loads"];
  schedules: ScheduleRunResult["schedules"];
  residue: ScheduleRunResult["residue"];
  outcome: unknown;
  /** The first crash after a fault. */
  firstCrash: Crash | undefined;
  readonly remarks: VerdictCaveats = { warnings: {}, limits: [], assumptions: [], masked: [] };
  /**
   * Disables busy-loop detection, because the test has created a backlog that legitimately keeps the processes busy.
   */
  mayBeBusy = false;
  private readonly crashes = new Set<string>();
  private violation: Violation | undefined;
  private readonly passedOver: NonNullable<ScheduleRunResult["passedOver"]> = [];
  private isCutShort = false;
  private gap: string | undefined;

  constructor(stage: SimulationStage, order: ScheduleRunRequest) {
    const steering = order.follows && new Steering(order.follows, stage);
    clearObservedSecrets();
    this.steering = steering;
    this.stage = stage;
    this.order = order;
    this.seed = order.schedule.seed;
    this.timeline = order.keeps === "timeline" ? new Timeline() : undefined;
    this.traffic = new Traffic({
      faults: order.schedule.faults,
      timeline: this.timeline,
      nowMs: () => stage.nowMs(),
      hasReplicas: (server) => stage.layout.servers.some(({ primary }) => primary === server),
      // Faults are injected only during `sim.run`. A real replay relaxes this, because its commands may arrive slightly
      // earlier than in virtual time.
      isOpen: () => !this.isOver && (this.runs > 0 || (steering !== undefined && !this.hasSettled)),
      strike: (...args) => this.faults.strike(...args),
      closed: (link) => this.switchboard.links.delete(link),
      admit: steering && ((place, go) => steering.admit(place, go)),
    });
    this.switchboard = new Switchboard(stage, this.traffic, (message) => this.giveUp(message));
    this.switchboard.joinsAddresses = order.joinsAddresses === true;
    this.faults = new AimedFaults(stage, this.switchboard, {
      fail: (error) => this.fail(error),
      note: ({ name }, text) => this.note(name, "fault", text),
    });
  }

  /**
   * Adds an entry to the timeline, if one is recorded.
   * @param uncaught an error whose stack to attach to the entry
   */
  note(
    process: string,
    kind: TimelineEntry["kind"],
    text: string,
    uncaught?: unknown,
  ): RecordedTimelineEntry | undefined {
    if (this.isOver) return undefined;
    const entry = this.timeline?.add(
      { atMs: this.stage.nowMs(), process, kind, text: redactAndTruncate(text, 200) },
      text,
    );
    const stack = entry && readStack(uncaught);
    if (stack) Object.assign(entry, { place: findUserCodeLocation(stack), stack: listSourceMappedStackFrames(stack) });
    return entry;
  }

  /** Injects the scheduled faults that target this point in the test, rather than a command. */
  reachMoment(moment: Moment, actors: readonly Actor[]): void {
    for (const fault of this.order.schedule.faults.filter(({ at }) => at.command === moment)) {
      const actor = actors.find(({ name }) => name === fault.at.process);
      // Skip faults that only work at a command. The shrinker may have substituted one here.
      const text = describeAtMoment(fault);
      if (!actor || text === undefined) continue;
      this.traffic.noteStrike(fault, this.note(actor.name, "fault", text));
      this.faults.strikeAtMoment(fault, actor);
    }
  }

  readonly actorEvents: ActorEvents = {
    started: ({ name, starts }) => {
      this.checked.add(NO_CRASH_PROPERTY);
      if (this.order.schedule.budget && !this.steering) this.checked.add(NO_BUSY_LOOP);
      if (starts > 1) this.note(name, "life", "starts again");
    },
    printed: ({ name, isSpared, onLine }, text) => {
      const isRead = onLine?.(text);
      this.output.add({ process: name, text, atMs: this.stage.nowMs() }, text.length);
      const entry = this.timeline && this.note(isSpared ? TEST : name, "output", stripVTControlCharacters(text));
      if (entry && !isRead) entry.isUnread = true;
    },
    sent: ({ name }, data) => {
      this.messages.add({ process: name, data, atMs: this.stage.nowMs() }, JSON.stringify(data).length);
      if (this.timeline) this.note(name, "output", inspect(data, { breakLength: Number.POSITIVE_INFINITY }));
    },
    listens: () => this.tellListening(),
    ended: (actor, exit, error, isRejection) => {
      this.exits.push(exit);
      actor.onEnd?.(exit);
      if (exit.signal !== "SIGKILL" && !actor.isSpared) this.note(actor.name, "life", endOf(exit), error);
      if (exit.code && (!actor.isSpared || error instanceof HarnessError))
        this.crashed(actor, exit, error, isRejection);
      this.tellListening();
    },
  };

  private tellListening(): void {
    for (const listener of [...this.onListening]) listener();
  }

  private crashed({ name, group, wasSignalled }: Actor, exit: ProcessExit, error: unknown, isRejection = false): void {
    const hasHadFaults = this.injections > 0 || this.traffic.struck.length > 0;
    if (isAssertionError(error) || error instanceof HarnessError) this.threw(error);
    else if (hasHadFaults) {
      const place = findUserCodeLocation(readStack(error));
      this.firstCrash ??= { line: place && basename(place), error, isRejection };
      this.crashes.add(`${group} ${endOf(exit)}${place ? ` (${basename(place)})` : ""}`);
    } else if (!wasSignalled) {
      const isTelling = ({ process, text }: OutputLine) => process === name && !/^\s*(at .*|\W*)$/.test(text);
      const lines = exit.error === undefined ? this.output.entries.filter(isTelling).slice(-LAST_LINES) : [];
      // Prefer the last output line that looks like an error. The very last line is often just one of the error's
      // printed fields.
      const last = lines.findLast(({ text }) => looksLikeError(text)) ?? lines.at(-1);
      const message = `${name} ${endOf(exit)}${last ? `, after it printed: ${redactAndTruncate(stripVTControlCharacters(last.text), 300)}` : ""}`;
      this.violate(
        { property: NO_CRASH_PROPERTY, message, place: findUserCodeLocation(readStack(error)), atMs: exit.atMs },
        name,
      );
    }
  }

  /**
   * Handles an exception from the test code, or a process's failed assertion. It becomes a violation, unless it is one
   * of Holdfast's own errors.
   */
  threw(error: unknown): void {
    if (error instanceof UsageError) this.fail(error);
    else if (error instanceof HarnessError) this.giveUp(error.message);
    if (this.isOver) return;
    const violation = errorToViolation(error, RUNS_TO_END_PROPERTY, this.stage.nowMs());
    const place = isAssertionError(error) && findUserSourceLocation(readStack(error));
    if (place) this.violate({ ...violation, property: readAssertionSource(place) });
    else this.violate(violation, TEST, error);
  }

  violate(violation: Violation, process = TEST, uncaught?: unknown): void {
    if (this.isOver) return;
    this.isCutShort = this.passOver(violation);
    if (!this.isCutShort) {
      this.note(process, "violation", violation.property, uncaught);
      this.checked.add(violation.property);
      this.violation = redactSecretsIn(violation);
    }
    this.isOver = true;
  }

  /**
   * Reports a violation and ends the run, unless the violation matches a known finding, in which case the run
   * continues.
   */
  violateUnlessKnown(violation: Violation): void {
    if (!this.isOver && !this.passOver(violation)) this.violate(violation);
  }

  private passOver(violation: Violation): boolean {
    const found = { ...redactSecretsIn(violation), faults: uniqueFaultNames(this.traffic.struck) };
    if (!this.order.schedule.passesOver?.some((known) => coversFinding(known, found))) return false;
    this.passedOver.push(found);
    return true;
  }

  /** Ends the run without a verdict, because the code needs something that is not simulated. */
  giveUp(reason: string): void {
    if (!this.isOver) this.gap = reason;
    this.isOver = true;
  }

  fail(error: unknown): void {
    if (!this.isOver) this.error = error;
    this.isOver = true;
  }

  /** Whether the run was cut short by a violation, an error or an unsupported feature. */
  get hasFailed(): boolean {
    return this.violation !== undefined || this.hasNoResult;
  }

  /** Whether the run was rejected because the program does no work, even without faults. */
  get didNoWork(): boolean {
    return this.error instanceof HarnessError && this.error.code === "NO_EFFECT";
  }

  get hasNoResult(): boolean {
    return this.gap !== undefined || this.error !== undefined;
  }

  /** Evaluates the invariants, and records which of the expected situations have been reached. */
  check(): void {
    this.isChecking = true;
    let property = "";
    try {
      for (const invariant of this.invariants) if (!invariant.isBroken) this.checkInvariant(invariant);
      for (const situation of this.situations) {
        property = situation.name;
        situation.wasReached ||= Boolean(runCheck(situation.name, situation.isReached));
      }
    } catch (error) {
      if (error instanceof HarnessError) this.threw(error);
      else this.violate(errorToViolation(error, property, this.stage.nowMs()));
    }
    this.isChecking = false;
  }

  private checkInvariant(invariant: Invariant): void {
    const { name: property, check } = invariant;
    let violation: Violation;
    try {
      if (runCheck(property, check) !== false) return;
      violation = { property, message: "The check returned false.", atMs: this.stage.nowMs() };
    } catch (error) {
      if (error instanceof HarnessError) throw error;
      violation = errorToViolation(error, property, this.stage.nowMs());
    }
    invariant.isBroken = true;
    this.violateUnlessKnown(violation);
  }

  /**
   * Builds the run's result.
   * @throws the error that invalidated the run, if any
   */
  observed(): ScheduleRunResult {
    if (this.error !== undefined && !this.order.ignoresError) throw this.error;
    const { traffic, timeline, windowMs } = this;
    const { keeps } = this.order;
    const starts = this.switchboard.actors.reduce((sum, actor) => sum + actor.starts, 0);
    return {
      violation: this.violation,
      ...(this.passedOver.length > 0 && { passedOver: this.passedOver, isCutShort: this.isCutShort }),
      gap: this.gap,
      scenarios: this.scenarios,
      loads: this.loads,
      schedules: this.schedules,
      residue: this.residue && redactSecretsIn(this.residue),
      outcome: this.outcome,
      remarks: redactSecretsIn(this.remarks),
      struck: traffic.struck,
      checked: [...this.checked],
      support: Object.fromEntries(this.support),
      situations: Object.fromEntries(this.situations.map(({ name, wasReached }) => [name, wasReached])),
      crashes: [...this.crashes],
      commands: traffic.commands(keeps === "commands", this.scenarios !== undefined),
      times: keeps && { ttlsMs: [...traffic.ttlsMs], timeoutsMs: [...this.timeoutsMs], windowMs },
      usesRedis: this.switchboard.actors.some(({ hasReachedRedis }) => hasReachedRedis),
      shape: traffic.shape,
      seenSecrets: listObservedSecrets(),
      timeline: timeline && {
        entries: redactObservedSecretsIn(timeline.entries).map((entry) => ({
          ...entry,
          text: withLuaScriptTitles(entry.text),
          ...(this.output.wasRead && { isUnread: false }),
        })),
        hashes: timeline.hashes,
        faults: traffic.requests.listFaults(),
        order: traffic.order,
        starts,
      },
      hasWaitedForStart: this.hasWaitedForStart,
      endMs: this.stage.nowMs(),
    };
  }
}

function readStack(error: unknown): string | undefined {
  const { stack } = Object(error);
  return typeof stack === "string" ? stack : undefined;
}

const isTooLong = (name: string): string =>
  `The simulation reads sim.${name}, which has grown too long to be kept. Reduce the processes' output, or shorten the simulation.`;

function runCheck(name: string, check: () => unknown): unknown {
  const value = check();
  if (!(value instanceof Promise)) return value;
  value.catch(() => {});
  throw new UsageError(
    `The check of "${name}" returns a promise, but it must be synchronous. Move asynchronous assertions into the simulation's main function.`,
    { code: "BAD_SIMULATION" },
  );
}

function endOf({ code, signal, error }: ProcessExit): string {
  if (error !== undefined) return `crashed: ${redactAndTruncate(error, 300)}`;
  return signal === undefined ? `exited with code ${code}` : `was ended by ${signal}`;
}
