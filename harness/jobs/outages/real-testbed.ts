import type { PlannedFault, TopologyName } from "../../contracts/fault.ts";
import { sleepUnlessAborted } from "../../core/waiting.ts";
import { driveFaults } from "../../faults/driver.ts";
import type { FaultDefinition } from "../../faults/fault.ts";
import { readFaultPlan } from "../../faults/plan-language/fault-plan.ts";
import { definitionOf } from "../../faults/registry.ts";
import type { Journal } from "../../history/journal.ts";
import { waitUntil } from "../../service/clock.ts";
import type { Load } from "../../service/load.ts";
import type { Recorder } from "../../service/record/recorder.ts";
import type { Workers } from "../../service/workers.ts";
import type { Profile } from "../infer/profile.ts";
import type { TrialTestbed } from "../trial/trial-testbed.ts";
import { expandAppFaults, makeFaultContext } from "./fault-language.ts";
import type { FaultTriggers } from "./fault-triggers.ts";
import type { TickRunner } from "./moved-ticks.ts";
import type { Observation } from "./observe-round.ts";
import type { AppServers } from "./servers.ts";

/** The test environment for real processes, including the servers, proxy and workers into which faults are injected. */
export interface RealTestbed extends TrialTestbed {
  recorder: Recorder;
  load: Load;
  /** The program's locks, queue commands and timing, as measured in the fault-free run. Undefined during that run. */
  profile: Profile | undefined;
  topology: TopologyName;
  servers: AppServers;
  workers: Workers;
  observation: Observation;
  moments: FaultTriggers;
  movedTicks?: TickRunner | undefined;
  journal: Journal;
  startedAtMonotonicNs: string;
  /** When job submission began. The start times of faults are relative to this. */
  loadStartNs: number;
  /**
   * Functions that list the faults that are active right now, for the progress line. Each injected group of faults adds
   * one.
   */
  faults: (() => string[])[];
  /** Aborts when the current fault test ends, or when the user interrupts the run. */
  signal: AbortSignal;
}

export type ProfiledTestbed = RealTestbed & { profile: Profile };

/** Defines a round: one test that starts new workers on an empty Redis, submits jobs, and usually injects a fault. */
export interface RoundSpec {
  /** The round's name in the progress line and in log file names. */
  name: string;
  lastsMs: number;
  /** The workers that start only after the first fault, so that its target is the only one of its role until then. */
  lateWorkers?: readonly number[] | undefined;
  /** True if the workers report their source lines, even if they need no hook to reach the stubs. */
  findsSourceLines?: boolean;
  clockBehindS?: ((worker: number) => number) | undefined;
  environmentOf?: ((worker: number) => Record<string, string>) | undefined;
  /** Runs the test. If some faults did not interrupt a running job, `again` is a follow-up test that retries them. */
  play(testbed: RealTestbed): Promise<{ isHealthy: boolean; again?: RoundSpec | undefined }>;
  /** An optional last step, which runs after the user's `--check` command and before the workers are stopped. */
  afterwards?: ((testbed: RealTestbed) => Promise<void>) | undefined;
}

const POLL_INTERVAL_MS = 100;

/** Creates a real-time clock whose `sleep` rejects when the signal aborts. */
export const makeRealClock = (signal: AbortSignal, everyMs = POLL_INTERVAL_MS) => ({
  nowMs: () => performance.now(),
  pollAfterMs: () => everyMs,
  async sleep(ms: number) {
    await sleepUnlessAborted(ms, signal);
    signal.throwIfAborted();
  },
});

/** Waits until the condition holds. Resolves with false if the time is over first. Rejects when the signal aborts. */
export async function until(
  signal: AbortSignal,
  holds: () => unknown,
  limitMs: number,
  everyMs?: number,
): Promise<boolean> {
  signal.throwIfAborted();
  return await waitUntil(makeRealClock(signal, everyMs), holds, limitMs);
}

const DAY_MS = 86_400_000;

export function parseFault({ plan, topology, servers }: RealTestbed, text: string): PlannedFault {
  if (text.startsWith(RECEIVER_HANG_FAULT_NAME)) {
    const trigger = { kind: "at", atMs: 0 } as const;
    return {
      id: "",
      name: RECEIVER_HANG_FAULT_NAME,
      targets: ["receiver"],
      parameters: {},
      trigger,
      forMs: LONGER_THAN_CLIENT_TIMEOUT_MS,
    };
  }
  // Clock skew normally needs Holdfast's built-in workers. Allow it here, because the offset is set through the user's
  // environment variables at start-up.
  const context = {
    ...makeFaultContext({
      workers: plan.workers,
      topology,
      hasPostgres: servers.postgres !== undefined,
      roundMs: DAY_MS,
    }),
    hasForeignWorkers: !text.startsWith("worker-clock"),
  };
  const faults = readFaultPlan({ name: "the default faults", text }, context);
  return expandAppFaults(faults, context, plan.seed)[0] as PlannedFault;
}

type FaultDriverOptions = Pick<Parameters<typeof driveFaults>[0], "faults" | "roundMs" | "signal" | "fulfilled">;

export function createFaultDriver(testbed: RealTestbed, options: FaultDriverOptions): ReturnType<typeof driveFaults> {
  const { servers, workers, journal, observation } = testbed;
  const { topology, proxy, postgres } = servers;
  const ownFaults = [effectEndpointHangFault(observation), postgres?.restart];
  const driver = driveFaults({
    ...options,
    journal,
    system: { nodes: topology.nodes, topology, network: proxy, workers: workers.all },
    startNs: BigInt(testbed.startedAtMonotonicNs),
    definitionOf: (name) => ownFaults.find((fault) => fault?.name === name) ?? definitionOf(name),
  });
  testbed.faults.push(driver.active);
  return driver;
}

export interface InjectedFault {
  id: string;
  /** Resolves once the fault is active, or has already healed. */
  begun: Promise<unknown>;
  over: Promise<void>;
}

/** Injects a fault now. Aborting `early` ends the fault before its planned duration. */
export function inject(testbed: RealTestbed, fault: PlannedFault, early?: AbortSignal): InjectedFault {
  const { journal, loadStartNs, signal } = testbed;
  const id = `f${testbed.faults.length + 1}`;
  testbed.recorder.mark("strike", { trial: 0, fault: id });
  const trigger = { kind: "at", atMs: Math.floor((journal.now() - loadStartNs) / 1e6) } as const;
  const driver = createFaultDriver(testbed, {
    faults: [{ ...fault, id, trigger }],
    roundMs: DAY_MS,
    signal,
    fulfilled: () => early,
  });
  driver.start(loadStartNs);
  let isOver = false;
  const over = driver.allOver().then(() => {
    isOver = true;
  });
  const begun = until(signal, () => isOver || driver.active().length > 0, DAY_MS, 5).catch(() => {});
  return { id, begun, over };
}

export const RECEIVER_HANG_FAULT_NAME = "receiver-hang";
/** A fault duration that exceeds the 10 s timeout of many clients. */
export const LONGER_THAN_CLIENT_TIMEOUT_MS = 11_000;

/**
 * The fault in which the `--effect-http` endpoint accepts requests but never responds. It is not in the shared
 * registry, because only that option has such an endpoint.
 */
const effectEndpointHangFault = ({ effects }: Observation): FaultDefinition => ({
  name: RECEIVER_HANG_FAULT_NAME,
  summary: "The --effect-http endpoint executes requests, but does not respond",
  group: "worker",
  parameters: {},
  targets: ["worker"],
  lasts: true,
  style: { colour: "network", pattern: "hatch" },
  effects: () => ({}),
  async inject() {
    const answer = effects.hang();
    return { heal: async () => answer() };
  },
});
