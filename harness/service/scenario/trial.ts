import type { CommandFault } from "../../contracts/command-fault.ts";
import { scenarioError } from "./file.ts";

/** The kinds of test case. Each value is the name under which the kind is stored in replay files. */
const TRIAL_MODES = {
  /** Two actions start concurrently, with no injected pause. Real runs repeat this many times. */
  together: "together",
  /** A forced race: the second request starts while one of the first request's database commands is paused. */
  interleaved: "during",
  /** One action is hit by a fault, and its client retries. */
  retried: "retried",
  /** An external service returns an error to the action, and the client retries. */
  refused: "refused",
  /** An idempotent action is called twice. */
  twice: "twice",
  /** A stub sends its callback (webhook) before it has responded to the service's call. */
  "early-callback": "early-callback",
  /** A stub sends each callback twice concurrently. */
  "double-callback": "double-callback",
  /** A job is delivered to a second worker while the first worker is paused in the middle of the same job. */
  redelivered: "redelivered",
  /**
   * A job is delivered to two workers. The second skips it as a duplicate, and the first is then killed before it
   * finishes.
   */
  "redelivered-and-killed": "redelivered-and-killed",
  /** The job is delivered again after it has finished. */
  "redelivered-afterwards": "redelivered-afterwards",
  /** The job is delivered again after it has finished and its leases have expired. */
  "redelivered-late": "redelivered-late",
  /** Two workers claim the job's row at the same time. */
  "claimed-together": "claimed-together",
  /** A worker runs a job before the request that enqueued it has finished, because that request is paused. */
  overtaken: "overtaken",
  /** Two different jobs run sequentially, to see whether the second is taken for a repeat of the first. */
  "consecutive-jobs": "consecutive-jobs",
  /** A second worker runs a different job while the first job or its producer is paused. */
  "overlapping-jobs": "overlapping-jobs",
  /** The same, but the first job continues before the second's delayed follow-up job begins. */
  "overlapping-before-follow-ups": "overlapping-before-follow-ups",
  /** The worker whose job is paused gets a different job, if it takes several at a time. */
  "jobs-in-one-worker": "jobs-in-one-worker",
  /** Two jobs are added before either does anything, and then run sequentially. */
  "queued-together": "queued-together",
  /** The same, but a delayed follow-up job runs only after both jobs. */
  "before-follow-ups": "before-follow-ups",
  /**
   * A job runs alone, but with a race's pause. This shows the values that the pause itself changes, such as a stored
   * duration.
   */
  "paused-alone": "paused-alone",
  /**
   * The actions run sequentially, each after the previous one's background work. This gives the expected results for
   * races.
   */
  serial: "serial",
  /**
   * The actions run sequentially, followed by the same recovery wait as after a fault. This gives the expected results
   * for runs with faults.
   */
  "serial-after-recovery": "serial-patient",
  /**
   * The actions run sequentially, but each starts right after the previous response, without waiting for background
   * work.
   */
  "back-to-back": "back-to-back",
  /** One action runs alone, to record its database commands and timing. */
  profiling: "watched",
  /** No request is sent, to record what the service does while idle. */
  idle: "idle",
} as const;

export type Mode = keyof typeof TRIAL_MODES;

export interface ScenarioTrial {
  scenario: string;
  mode: Mode;
  actions: readonly string[];
  /** The external host whose stub returns an error in this test case, if any. */
  failingHost?: string | undefined;
}

export interface Schedule {
  trial: ScenarioTrial;
  faults: readonly CommandFault[];
  /**
   * The repeat number, when one test case runs several times. Each repeat sends its first request to another process,
   * and gets other ids, random values and times.
   */
  variant?: number | undefined;
}

/**
 * A serializable summary of a user's scenario, without its functions, because those may run in another process than the
 * search.
 */
export interface ScenarioOutline {
  name: string;
  actions: string[];
  idempotent: readonly string[];
  ignore: readonly string[];
  hosts: string[];
  /** The entries of `ignore` that matched a call to a default stub. */
  ignoredCalls?: string[];
  /**
   * If true, only race the scenario's two requests against each other. Racing each against a copy of itself is covered
   * by other scenarios.
   */
  isPairOnly?: boolean | undefined;
  /**
   * Whether this scenario can reuse a service instance that was started for another one. That requires a setup without
   * requests, and no stubs.
   */
  sharesStart?: boolean | undefined;
  /** The Redis keys whose values are compared, each prefixed with `key:`. */
  comparedKeys?: readonly string[] | undefined;
  /**
   * True if the scenario tests a queue job from `--start` or `--bullmq` instead of an HTTP request. Its only action
   * enqueues that job.
   */
  isJob?: boolean | undefined;
  /** True in a test of jobs if the scenario's two actions run the producer, each for a different job. */
  isJobPair?: boolean | undefined;
  /** Present if the action was recorded from the user's tests. */
  recorded?: RecordedRequestInfo | undefined;
}

export interface RecordedRequestInfo {
  status: number;
  hasWritten: boolean;
  /** The tables and `table.column` names that the request changed in the tests, except for ignored ones. */
  changedFields: readonly string[];
  /**
   * Hints for testing likely races first: whether the request read and then wrote the same data without a lock, and how
   * many distinct commands it sent.
   */
  priority?: { isLikelyToRace: boolean; commands: number } | undefined;
  /** For a numbered name such as `POST /orders (2)`, a sentence that identifies the test request. */
  origin?: string | undefined;
}

/** The scenario with two different jobs, and the name under which their producer's commands are recorded. */
export const JOB_PAIR_SCENARIO = "two jobs";
export const PRODUCER = "producer";

export const PAUSE = "delay-request";
/** The name of the fault that pauses a real process until its Redis locks have expired. */
export const LONG_PAUSE = "worker-stop";

export const testsClientRetry = ({ mode }: ScenarioTrial): boolean => mode === "retried" || mode === "refused";

export const isRedelivered = ({ mode }: Pick<ScenarioTrial, "mode">): boolean => mode.startsWith("redelivered");

/** Whether two workers may get the same job, from its queue or by their own claims. */
export const deliversJobTwice = (trial: Pick<ScenarioTrial, "mode">): boolean =>
  isRedelivered(trial) || trial.mode === "claimed-together";

export const overlapsJobs = ({ mode }: Pick<ScenarioTrial, "mode">): boolean =>
  mode.startsWith("overlapping") ||
  mode === "jobs-in-one-worker" ||
  mode === "queued-together" ||
  mode === "before-follow-ups";

/** The report's name for the job that an action enqueues. */
export const formatJobLabel = (action: string, { isJob }: Pick<ScenarioOutline, "isJob">): string =>
  isJob ? "the job" : `the job of ${action}`;

export const serializeTrial = ({ scenario, mode, actions, failingHost }: ScenarioTrial): string[] => [
  scenario,
  TRIAL_MODES[mode],
  ...actions,
  ...(failingHost === undefined ? [] : [failingHost]),
];

/**
 * Parses the test case in a replay file. The default is to send the first scenario's first two actions concurrently.
 * @throws UsageError if the scenarios no longer have this trial
 */
export function parseTrial(stored: readonly string[] | undefined, outlines: readonly ScenarioOutline[]): ScenarioTrial {
  if (!stored) {
    const [first = "", second = first] = outlines[0]!.actions;
    return { scenario: outlines[0]!.name, mode: "together", actions: [first, second] };
  }
  const [scenario = "", storedMode, ...rest] = stored;
  const mode = (Object.keys(TRIAL_MODES) as Mode[]).find((name) => TRIAL_MODES[name] === storedMode);
  if (!mode)
    throw scenarioError(
      `The counterexample has the unknown trial type "${storedMode}". Rerun the search to get a new counterexample.`,
    );
  const [actions, failingHost] = mode === "refused" ? [rest.slice(0, -1), rest.at(-1)] : [rest, undefined];
  const outline = outlines.find(({ name }) => name === scenario);
  if (outline && actions.every((action) => outline.actions.includes(action)))
    return { scenario, mode, actions, failingHost };
  throw scenarioError(
    `There is no longer a scenario "${scenario}" with ${actions.join(" and ")}. Rerun the search to get a new counterexample.`,
  );
}

/**
 * Builds a test case's name, such as "pay and refund". Users list these names in their known-findings file, so they
 * must stay stable.
 */
export function formatTestCaseName(
  { scenario, mode, actions, failingHost }: ScenarioTrial,
  outline: ScenarioOutline,
): string {
  const subject = deliversJobTwice({ mode }) ? formatJobLabel(actions[0]!, outline) : undefined;
  if (outline.recorded) return subject ?? scenario;
  const endings: Partial<Record<Mode, string>> = {
    twice: " twice",
    refused: ` with an error of ${failingHost}`,
    "early-callback": " with an early callback",
    "double-callback": " with a repeated callback",
    redelivered: " at the same time",
    "redelivered-and-killed": " with a killed worker",
    "redelivered-afterwards": " again afterwards",
    "redelivered-late": " again after its lease",
    "claimed-together": " claimed by two workers",
    overtaken: " overtaken by its job",
    "consecutive-jobs": " in sequence",
    "jobs-in-one-worker": " in one worker",
  };
  return prefixWithScenarioName(scenario, (subject ?? actions.toSorted().join(" and ")) + (endings[mode] ?? ""));
}

export const prefixWithScenarioName = (scenario: string, name: string): string =>
  scenario === "default" || scenario === name ? name : `${scenario}: ${name}`;
