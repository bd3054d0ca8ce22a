import type { Finding } from "../../contracts/check.ts";
import type { LockCapabilities } from "../../contracts/lock-adapter.ts";
import type { ConfiguredModule, ModuleRef } from "../../contracts/module-ref.ts";
import type { Scenario, ScenarioJob, ScenarioLock } from "../../contracts/scenario.ts";
import { randomStream } from "../../core/random-stream.ts";
import { faultRegistry } from "../../faults/registry.ts";
import type { FaultTimeSpan } from "../../results/matrix-schema.ts";
import type { Warning } from "../../verdict/warnings.ts";
import { hasFixedLockKey } from "../call/call.ts";

interface MatrixShape {
  locks: readonly MatrixLock[];
  scenarios: readonly Scenario[];
  repeat: number;
  seed: number;
  /** Selects one of `count` equal shards of the matrix. `index` starts at 0. */
  shard?: { index: number; count: number } | undefined;
}

/** Lists the test runs (cells) of the lock-by-scenario matrix, ordered by lock, then scenario, then repetition. */
export function listMatrixCells({ locks, scenarios, repeat, seed, shard }: MatrixShape): LockScenarioCell[] {
  const cells = locks.flatMap((lock, lockIndex) =>
    scenarios.flatMap((scenario) =>
      whyNotApplicable(lock, scenario) === undefined
        ? Array.from({ length: repeat }, (_, index): LockScenarioCell => {
            const number = index + 1;
            const id = `${fileName(lock.name)}${sameName(locks, lockIndex)}~${scenario.name}~${number}`;
            return { id, lock, scenario, repeat: number, seed: cellSeed(seed, scenario.name, number) };
          })
        : [],
    ),
  );
  return shard === undefined ? cells : cells.filter((_, index) => index % shard.count === shard.index);
}

/** Why a scenario does not apply to a lock. Undefined: it applies. */
export function whyNotApplicable(lock: MatrixLock, scenario: Scenario): string | undefined {
  return (
    lock.missing ??
    scenario.notApplicable?.(lock) ??
    (lock.isBridged ? faultInsideWorker(lock, scenario) : undefined) ??
    (hasFixedLockKey(lock.module.options) ? severalKeys(lock, scenario) : undefined) ??
    (lock.capabilities.oncePerKey ? sharedKey(lock, scenario) : undefined)
  );
}

function faultInsideWorker(lock: MatrixLock, scenario: Scenario): string | undefined {
  const { faults } = scenario.plan(lock);
  const fault = faultRegistry.find(({ name, needsOwnWorker }) => needsOwnWorker && faults.includes(name));
  return fault && `${fault.name} cannot be applied to a lock in another language`;
}

function severalKeys(lock: MatrixLock, scenario: Scenario): string | undefined {
  const { load } = scenario.plan(lock);
  const overlaps = (job: ScenarioJob, other: ScenarioJob): boolean =>
    job.key !== other.key && job.atMs <= other.atMs && other.atMs < job.atMs + job.forMs;
  const needsSeveral =
    "jobs" in load ? load.jobs.some((job) => load.jobs.some((other) => overlaps(job, other))) : !("keys" in load);
  return needsSeveral ? "this lock has a fixed key, and this test holds several keys concurrently" : undefined;
}

function sharedKey(lock: MatrixLock, scenario: Scenario): string | undefined {
  const { load } = scenario.plan(lock);
  const isShared = "jobs" in load ? new Set(load.jobs.map(({ key }) => key)).size < load.jobs.length : "keys" in load;
  return isShared
    ? "this lock allows only one completed job per key, and this test runs several jobs with the same key"
    : undefined;
}

function cellSeed(seed: number, scenario: string, repeat: number): number {
  return randomStream(seed, "cell", scenario, repeat).whole(0, 0x7fff_ffff);
}

const fileName = (name: string) => name.replaceAll(/[^\w.-]+/g, "-");

/** Returns a numeric suffix that separates locks with the same sanitized file name, such as `my lock` and `my+lock`. */
function sameName(locks: readonly MatrixLock[], index: number): string {
  const own = fileName(locks[index]!.name);
  const before = locks.slice(0, index).filter(({ name }) => fileName(name) === own).length;
  return before === 0 ? "" : `-${before + 1}`;
}

/** A lock under test in the matrix, with its capabilities. */
export interface MatrixLock extends ScenarioLock {
  /** The lock as written on the command line: a name or a path, with its options. */
  text: string;
  summary: string;
  module: ModuleRef & { options: Readonly<Record<string, string | number | boolean>> };
  /** Why the lock cannot run at all: a package that is not installed. */
  missing?: string;
  suppliedClient?: InjectedRedisClient | undefined;
}

/** The client that `redis` in `--call` stands for. */
export interface InjectedRedisClient {
  /** The Redis client library and its version, such as `ioredis 5.4.1`. */
  name: string;
  /** Set if the project creates clients of another library. */
  warning?: Warning;
}

/** Looks up the queue and job implementations that failure scenarios refer to by name. */
export interface MatrixWorkloads {
  queue(name: string): { module: ConfiguredModule; ack: readonly ("inside" | "after")[] };
  job(name: string): ModuleRef & { needsFencing: boolean };
  /**
   * The path of the module that exports `scenarioRegistry`, so that the subprocess which checks results can load the
   * failure scenarios.
   */
  scenarios: string;
}

/** A matrix cell: one run of one lock in one scenario. */
export interface LockScenarioCell {
  /** Unique within the matrix, and a name for its folder: `set-nx~slow-job~1`. */
  id: string;
  lock: MatrixLock;
  scenario: Scenario;
  /** The repetition number, starting at 1. */
  repeat: number;
  /** The seed is the same for every lock, so that all locks get the same jobs and faults. */
  seed: number;
}

/** The verdict and findings for one lock in one failure scenario. */
export interface MatrixCellOutcome {
  verdict: "held" | "broke" | "hung" | "unknown" | "not-applicable";
  /** One sentence that explains the verdict. */
  reason: string;
  /** The names of the checks that reported a finding, most severe first. */
  checks: readonly string[];
  /** The findings that count against the lock. */
  findings: readonly Finding[];
  /** True if the user's own lock failed in a way that a correct lock prevents. */
  isDefect?: true | undefined;
  /** The faults of the round as they happened; absent where nothing was found. */
  faults?: readonly FaultTimeSpan[];
  durationMs: number;
}

/** The minimal capabilities, assumed for a lock whose own are unknown. */
export const minimalLockCapabilities: LockCapabilities = {
  renewal: "none",
  fencing: "none",
  nodes: 1,
  client: "not stated",
};
