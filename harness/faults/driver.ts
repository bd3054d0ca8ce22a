import { setTimeout as sleep } from "node:timers/promises";
import { awaitsCommand, type FaultEffects, type PlannedFault } from "../contracts/fault.ts";
import type { FaultDetail } from "../contracts/history.ts";
import { messageOf } from "../core/errors.ts";
import { sleepUnlessAborted } from "../core/waiting.ts";
import type { FaultDefinition, Injection, SystemUnderTest } from "../faults/fault.ts";
import { definitionOf as registered } from "../faults/registry.ts";
import type { Journal } from "../history/journal.ts";
import { withDefaults } from "./plan-language/parse.ts";
import { TakeoverDetector } from "./takeovers.ts";
import type { ArmedTrigger, TriggerEvent, TriggerLine } from "./triggers.ts";

/**
 * Executes a list of planned faults, for a round of load, `sim.inject` or `testRedis`. Each fault waits for its trigger
 * (a time, a worker event or a Redis command), is injected, and is healed after its duration. The actual times go to
 * the journal. Call `injectInitial` before the load, `start` when the load begins, and `healAll` at the end, even after
 * an error.
 */
export interface FaultDriver {
  /**
   * Injects the faults that must be active before the first job arrives, and sets up the proxy's watches for
   * command-triggered faults.
   */
  injectInitial(): Promise<void>;
  /**
   * Starts the timers of the faults that `injectInitial` did not inject.
   * @param loadStartNs when the load began, relative to the start of the run. Defaults to now
   */
  start(loadStartNs?: number): void;
  /**
   * Lists the events that a worker must report because they trigger faults. A killed worker's replacement triggers no
   * faults.
   */
  triggersFor(worker: number, isReplacement?: boolean): ArmedTrigger[];
  /** Handles a worker's report of a trigger event. Returns false if no fault is waiting for that event any more. */
  triggered(line: TriggerLine): boolean;
  /** Resolves when every fault has been injected and healed, or can no longer be triggered. */
  allOver(): Promise<void>;
  /** Heals every fault that is in force. Never rejects: the journal and `onError` get the errors. */
  healAll(): Promise<void>;
  /** Returns the names of the currently active faults. */
  active(): string[];
  /**
   * Returns promises for a fault's injection and healing. Each is undefined until that step starts, and resolves even
   * if the step fails.
   */
  progress(fault: PlannedFault): { injection: Promise<void> | undefined; healing: Promise<void> | undefined };
}

interface FaultDriverOptions {
  faults: readonly PlannedFault[];
  /** Looks up a fault's implementation. Defaults to the fault registry, which simulations override. */
  definitionOf?: ((name: string) => FaultDefinition) | undefined;
  system: SystemUnderTest;
  /** Records when each fault was actually injected and healed, and any errors. */
  journal?: Journal;
  /** CLOCK_MONOTONIC at the start of the journal, ns. */
  startNs?: bigint;
  /** Called when a fault could not be injected or healed. */
  onError?(error: unknown): void;
  roundMs: number;
  /**
   * Set for the control run, which uses no lock. It is then no error if a fault's triggering lock command never
   * arrives.
   */
  isControl?: boolean;
  /**
   * Whether to delay later faults when a timed fault ends late, as on a busy machine. Otherwise a worker could be
   * paused directly after a Redis pause, before it has taken a job, and its pause would test nothing.
   */
  keepsGaps?: boolean;
  /** A signal that is aborted when an active fault has served its purpose. The fault is then healed early. */
  fulfilled?(fault: PlannedFault): AbortSignal | undefined;
  signal: AbortSignal;
}

interface Waiting {
  fault: PlannedFault;
  aimsAtWorkers: boolean;
  seen: number;
  fire(): void;
  event: Promise<"fired">;
}

/**
 * How long the load waits for the initial faults to be injected. An injection can block if another fault has paused its
 * server.
 */
const INITIAL_LIMIT_MS = 1_000;
/**
 * With `keepsGaps`, the fraction of the planned gap between two faults that is kept. It is below 1, so that delays do
 * not add up.
 */
const KEPT_GAP_SHARE = 0.75;

export function driveFaults(options: FaultDriverOptions): FaultDriver {
  const { faults, system, journal, startNs = 0n, roundMs, fulfilled, signal } = options;
  const { definitionOf = registered, isControl = false } = options;
  const inForce = new Map<PlannedFault, Injection>();
  /** The faults whose injection has started and whose healing has not finished. */
  const begun = new Set<PlannedFault>();
  const injections = new Map<PlannedFault, Promise<void>>();
  const healings = new Map<PlannedFault, Promise<void>>();
  /** For each fault, a promise that resolves when the fault is over, with its end time in ms since the load began. */
  const running = new Map<PlannedFault, Promise<number>>();
  const onEvents = faults.filter(({ trigger }) => trigger.kind === "on").map((fault) => waitingFor(fault, system));
  const waiting = new Map(onEvents.map((entry) => [entry.fault.id, entry]));
  const watches = new Map<PlannedFault, CommandTrigger>();
  const takeovers = new Map(
    faults.filter(({ takeoverWaitMs }) => takeoverWaitMs).map((fault) => [fault, new TakeoverDetector(fault)]),
  );
  let loadStart = 0;
  let over = false;

  const now = () => journal?.now() ?? Number(process.hrtime.bigint());
  const effectsOf = ({ name, parameters }: PlannedFault) => definitionOf(name).effects(parameters);

  const record = (
    fault: PlannedFault,
    action: "inject" | "heal",
    atNs: number,
    { error, doneAtNs, hits, loss, keyUses }: { error?: unknown } & Partial<FaultDetail> = {},
  ) => {
    if (error !== undefined) options.onError?.(error);
    const detail: FaultDetail = {
      id: fault.id,
      name: fault.name,
      target: fault.targets.join(" "),
      params: fault.parameters,
      effects: effectsOf(fault),
      action,
      plannedAtMs: fault.trigger.kind === "at" ? fault.trigger.atMs : null,
      doneAtNs,
      hits,
      loss,
      keyUses,
      ...(system.topology.cluster && { inCluster: true }),
    };
    journal?.record({
      op: "fault",
      phase: "info",
      atNs,
      outcome: action,
      error: error === undefined ? undefined : messageOf(error),
      detail: { ...detail },
    });
  };

  async function inject(fault: PlannedFault): Promise<void> {
    const definition = definitionOf(fault.name);
    const calledNs = now();
    try {
      // Planning cannot detect overlaps between event-triggered faults, so reject a second fault of the same kind on
      // one server here. It would save the settings that the first fault had changed, and healing it would restore
      // those for good.
      if (definition.group === "redis" && definition.lasts && [...begun].some((other) => mayClash(other, fault)))
        throw new Error(`another ${fault.name} fault is already active on this server`);
      begun.add(fault);
      const injection = await injectFault(definition, system, fault, signal);
      inForce.set(fault, injection);
      const returnedNs = now();
      const { injectedAtNs } = injection;
      const tookEffectNs = definition.lasts ? returnedNs : calledNs;
      const atNs = injectedAtNs === undefined ? tookEffectNs : Number(injectedAtNs - startNs);
      const loss = injection.loss && { ...injection.loss, atNs: Number(injection.loss.atNs - startNs) };
      record(fault, "inject", atNs, definition.lasts ? { loss } : { doneAtNs: returnedNs });
    } catch (error) {
      record(fault, "inject", now(), { error });
    }
  }

  async function heal(fault: PlannedFault): Promise<void> {
    const injection = inForce.get(fault);
    inForce.delete(fault);
    if (!injection?.heal) return;
    try {
      const endedNs = await injection.heal();
      const hits = injection.hits?.map(({ source, atNs }) => ({ source, atNs: Number(atNs - startNs) }));
      const keyUses = injection.keyUses?.map(({ key, atNs }) => ({ key, atNs: Number(atNs - startNs) }));
      record(fault, "heal", typeof endedNs === "bigint" ? Number(endedNs - startNs) : now(), { hits, keyUses });
    } catch (error) {
      record(fault, "heal", now(), { error });
    }
  }

  /** Injects a fault and heals it. A fault without `for` lasts until the end of the load. */
  async function injectAndHeal(fault: PlannedFault): Promise<void> {
    await once(injections, fault, inject);
    await unwatch(fault);
    const forMs = fault.takeoverWaitMs ?? fault.forMs ?? Math.max(0, roundMs - sinceLoadStartMs());
    const early = [takeovers.get(fault)?.signal, fulfilled?.(fault)].filter((one) => one !== undefined);
    const ends = early.length > 0 ? AbortSignal.any([signal, ...early]) : signal;
    if (definitionOf(fault.name).lasts) await sleepUnlessAborted(forMs, ends);
    await once(healings, fault, heal);
    begun.delete(fault);
  }

  const sinceLoadStartMs = () => (now() - loadStart) / 1e6;

  async function atTime(fault: PlannedFault, atMs: number): Promise<void> {
    await sleepUnlessAborted(atMs - sinceLoadStartMs(), signal);
    if (options.keepsGaps) await awaitPlannedGaps(atMs);
    if (!signal.aborted) await injectAndHeal(fault);
  }

  /**
   * Delays the fault planned at `atMs`, until most of its planned gap has passed since each earlier fault actually
   * ended.
   */
  async function awaitPlannedGaps(atMs: number): Promise<void> {
    for (const [{ trigger, forMs }, ended] of running) {
      const gapMs = trigger.kind === "at" && forMs !== undefined ? atMs - trigger.atMs - forMs : 0;
      if (gapMs > 0) await sleepUnlessAborted((await ended) + KEPT_GAP_SHARE * gapMs - sinceLoadStartMs(), signal);
    }
  }

  /**
   * Waits for a fault's trigger event, and then runs the fault. If the load ends first, the injection counts as failed.
   */
  async function afterEvent(fault: PlannedFault, afterMs: number): Promise<void> {
    const entry = waiting.get(fault.id);
    const ended = sleepUnlessAborted(roundMs - sinceLoadStartMs(), signal).then(() => "ended" as const);
    const first = await Promise.race([entry?.event, ended]);
    waiting.delete(fault.id);
    if (first === "ended") {
      await unwatch(fault);
      if (signal.aborted || (isControl && awaitsCommand(fault))) return;
      record(fault, "inject", now(), { error: `its trigger, ${eventText(fault)}, never occurred` });
      return;
    }
    if (afterMs > 0) await sleepUnlessAborted(afterMs, signal);
    if (signal.aborted) await unwatch(fault);
    else await injectAndHeal(fault);
  }

  async function watch(entry: Waiting): Promise<void> {
    watches.set(entry.fault, await watchForCommand(system, entry, effectsOf(entry.fault)));
  }

  async function unwatch(fault: PlannedFault): Promise<void> {
    const ending = watches.get(fault);
    watches.delete(fault);
    await ending?.end().catch((error: unknown) => record(fault, "heal", now(), { error }));
  }

  return {
    async injectInitial() {
      for (const fault of faults) {
        if (fault.trigger.kind !== "at" || fault.trigger.atMs !== 0) continue;
        await Promise.race([once(injections, fault, inject), sleep(INITIAL_LIMIT_MS, undefined, { ref: false })]);
      }
      for (const entry of waiting.values()) if (awaitsCommand(entry.fault)) await watch(entry);
    },
    start(loadStartNs = now()) {
      loadStart = loadStartNs;
      for (const fault of faults) {
        const { trigger } = fault;
        const course = trigger.kind === "at" ? atTime(fault, trigger.atMs) : afterEvent(fault, trigger.afterMs);
        running.set(fault, course.then(sinceLoadStartMs));
      }
    },
    triggersFor(worker, isReplacement = false) {
      const ending = [...takeovers.values()].flatMap((detector) => detector.triggersFor(worker));
      if (isReplacement) return ending;
      return [...ending, ...onEvents.flatMap((entry) => armedTrigger(entry, effectsOf(entry.fault), worker) ?? [])];
    },
    triggered(line) {
      if ([...takeovers.values()].some((detector) => detector.observe(line))) return true;
      const entry = waiting.get(line.faultId);
      if (entry?.fault.trigger.kind !== "on" || over) return false;
      entry.seen += 1;
      // Start the fault at its nth trigger event. A targeted worker counts for itself, and reports only that event. For
      // other faults, the events of all workers are counted here.
      if (entry.aimsAtWorkers || entry.seen === entry.fault.trigger.nth) entry.fire();
      return true;
    },
    async allOver() {
      await Promise.all(running.values());
    },
    async healAll() {
      over = true;
      for (const fault of [...watches.keys()]) await unwatch(fault);
      for (const fault of [...inForce.keys()].reverse()) await heal(fault);
    },
    active: () => [...inForce.keys()].map(({ name }) => name),
    progress: (fault) => ({ injection: injections.get(fault), healing: healings.get(fault) }),
  };
}

/** Runs a fault's injection or healing at most once, and returns the same promise on later calls. */
function once(
  steps: Map<PlannedFault, Promise<void>>,
  fault: PlannedFault,
  step: (fault: PlannedFault) => Promise<void>,
): Promise<void> {
  if (!steps.has(fault)) steps.set(fault, step(fault));
  return steps.get(fault)!;
}

/** Injects a fault now. Network faults are sent to the proxy, and all others have their own `inject`. */
async function injectFault(
  definition: FaultDefinition,
  system: SystemUnderTest,
  fault: PlannedFault,
  signal: AbortSignal,
): Promise<Injection> {
  if ("inject" in definition) {
    return definition.inject(system, { ...fault, parameters: withDefaults(definition, fault.parameters) }, signal);
  }
  const { network } = system;
  if (!network) throw new Error(`${fault.name} needs Holdfast's network proxy, which this run does not use`);
  const { atNs: injectedAtNs } = await network.setFault(fault.id, fault);
  if (!definition.lasts) return { injectedAtNs };
  const injection: Injection = {
    injectedAtNs,
    async heal() {
      const { atNs, hits } = await network.clearFault(fault.id);
      injection.hits = hits;
      return atNs;
    },
  };
  return injection;
}

function waitingFor(fault: PlannedFault, { workers }: SystemUnderTest): Waiting {
  let fire = () => {};
  const event = new Promise<"fired">((resolve) => {
    fire = () => resolve("fired");
  });
  const aimsAtWorkers = fault.targets.every((target) => workers.some(({ name }) => name === target));
  return { fault, aimsAtWorkers, seen: 0, fire, event };
}

function eventText({ trigger }: PlannedFault): string {
  return trigger.kind === "on" ? `${trigger.command ?? trigger.event} number ${trigger.nth}` : "its time";
}

function armedTrigger(
  { fault, aimsAtWorkers }: Waiting,
  effects: FaultEffects,
  worker: number,
): ArmedTrigger | undefined {
  const { trigger } = fault;
  if (trigger.kind !== "on" || awaitsCommand(fault)) return undefined;
  const event = trigger.event as TriggerEvent;
  if (!aimsAtWorkers) return { faultId: fault.id, event, nth: 0, stopHere: false };
  if (!fault.targets.includes(`worker:${worker}`)) return undefined;
  // For an immediate pause or kill, the worker suspends itself at the trigger event, so that it does nothing more
  // before the fault.
  const stopHere = (effects.worker === "stopped" || effects.worker === "killed") && trigger.afterMs === 0;
  return { faultId: fault.id, event, nth: trigger.nth, stopHere };
}

/**
 * Whether two faults of the same kind share a target, and might overlap because at least one is triggered by an event.
 */
const mayClash = (one: PlannedFault, other: PlannedFault): boolean =>
  one.name === other.name &&
  (one.trigger.kind === "on" || other.trigger.kind === "on") &&
  one.targets.some((target) => other.targets.includes(target));

/** An active proxy watch for the Redis command that triggers a fault. */
interface CommandTrigger {
  /** Releases the replies that were held back for the fault, and ends the watch. */
  end(): Promise<void>;
}

/**
 * Asks the proxy to call `fire` once Redis has executed the nth matching command on the fault's target connections.
 * Unless the fault has a start delay, the reply is held until the watch ends, so that the fault is active before the
 * client continues.
 */
async function watchForCommand(
  system: SystemUnderTest,
  entry: Waiting,
  effects: FaultEffects,
): Promise<CommandTrigger> {
  const { fault, fire } = entry;
  const { trigger } = fault;
  const { network } = system;
  if (trigger.kind !== "on") throw new Error(`${fault.name} waits for no command`);
  if (!network?.onCommand) throw new Error("a fault that is triggered by a Redis command needs the built-in proxy");
  const { event, command, keyPattern, nth, afterMs } = trigger;
  // Do not hold replies for SIGTERM, because a worker needs them to finish its jobs during a graceful shutdown.
  const holdsReplies = afterMs === 0 && effects.worker !== "told to end";
  const watched = { nth, holdsReplies, extension: event === "extend", command, key: keyPattern };
  const ends = await Promise.all(
    countedTogether(entry, system).map((targets, index) =>
      network.onCommand?.(`${fault.id}-watch${index + 1}`, { ...watched, targets }, fire),
    ),
  );
  return {
    async end() {
      await Promise.all(ends.map((end) => end?.()));
    },
  };
}

/**
 * Splits a fault's targets into groups, each of which counts commands up to the trigger's `nth`. Each targeted
 * worker is a group of its own.
 */
function countedTogether({ fault, aimsAtWorkers }: Waiting, { nodes, topology }: SystemUnderTest): string[][] {
  if (aimsAtWorkers) return fault.targets.map((target) => [target]);
  // Exclude server-to-server links, which carry no client commands.
  const servers = [...nodes, ...(topology.sentinelGroup?.sentinels ?? [])];
  return [fault.targets.filter((target) => !servers.some(({ name }) => target.startsWith(`${name}-`)))];
}
