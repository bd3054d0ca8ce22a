import type { CommandFault } from "../contracts/command-fault.ts";
import { scenarioError } from "./file.ts";

/** The ways in which a trial runs its actions, each with its name in stored counterexamples. */
const TRIAL_MODES = {
  /** Two actions start concurrently, with no injected pause. Real runs repeat this many times. */
  together: "together",
  /** The second action starts while a command of the first is paused. */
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
  /** The job of an action goes to a second worker, while a command of the first is paused. */
  redelivered: "redelivered",
  /** Like `redelivered`, but the first worker is killed after the second has skipped the job. */
  "redelivered-and-killed": "redelivered-and-killed",
  /** The job is delivered again after it has finished. */
  "redelivered-afterwards": "redelivered-afterwards",
  /** The job is delivered again after it has finished and its leases have expired. */
  "redelivered-late": "redelivered-late",
  /** The job of an action runs while a later command of that action is paused. */
  overtaken: "overtaken",
  /** A baseline: each action waits for the background work of the one before it. */
  serial: "serial",
  /** A sequential baseline that also waits for the recovery time, so that it is comparable with a run that had a fault. */
  "serial-after-recovery": "serial-patient",
  /** A baseline: each action waits only for the answer of the one before it. */
  "back-to-back": "back-to-back",
  /** One action alone, to learn its commands. */
  profiling: "watched",
  /** No action, to learn what the service does while idle. */
  idle: "idle",
} as const;

export type Mode = keyof typeof TRIAL_MODES;

export interface Trial {
  scenario: string;
  mode: Mode;
  actions: readonly string[];
  /** For a trial that injects an external service's error, the host whose stub returns it. */
  failingHost?: string | undefined;
}

export interface Schedule {
  trial: Trial;
  faults: readonly CommandFault[];
  /** Distinguishes repeated runs of one trial. Each number starts at a different process, and gets different ids, random values and times. */
  variant?: number | undefined;
}

/** What a search knows of a scenario. It is plain data, because the scenario's code may run in another process. */
export interface ScenarioOutline {
  name: string;
  actions: string[];
  idempotent: readonly string[];
  ignore: readonly string[];
  hosts: string[];
  /** If true, the two actions race only with each other. Other scenarios race each with itself. */
  isPairOnly?: boolean | undefined;
  /** Whether the scenario can share the service's processes with other scenarios. That requires a setup without requests, and no stubs. */
  sharesStart?: boolean | undefined;
  /** The Redis keys whose values are compared, each prefixed with `key:`. */
  comparedKeys?: readonly string[] | undefined;
  /** True if the scenario's only action only puts a job of `--start` or `--bullmq` into its queue. */
  isJob?: boolean | undefined;
  /** Present if the action was recorded from the user's tests. */
  recorded?: RecordedRequestInfo | undefined;
}

export interface RecordedRequestInfo {
  status: number;
  hasWritten: boolean;
  /** Decides the order of the search: whether the request read and then wrote the same data without a lock, and how many kinds of commands it sent. */
  priority?: { isLikelyToRace: boolean; commands: number } | undefined;
  /** For a numbered name such as `POST /orders (2)`, a sentence that identifies the test request. */
  origin?: string | undefined;
}

export const PAUSE = "delay-request";
/** The fault that pauses a real process until its leases have expired. */
export const LONG_PAUSE = "worker-stop";

export const isRetried = ({ mode }: Trial): boolean => mode === "retried" || mode === "refused";

export const isRedelivered = ({ mode }: Pick<Trial, "mode">): boolean => mode.startsWith("redelivered");

/** The report's name for the job that an action enqueues. */
export const nameJob = (action: string, { isJob }: Pick<ScenarioOutline, "isJob">): string =>
  isJob ? "the job" : `the job of ${action}`;

export const serializeTrial = ({ scenario, mode, actions, failingHost }: Trial): string[] => [
  scenario,
  TRIAL_MODES[mode],
  ...actions,
  ...(failingHost === undefined ? [] : [failingHost]),
];

/**
 * Parses a counterexample's trial. Without one, the first scenario's first two actions run concurrently.
 * @throws UsageError if the scenarios no longer have this trial
 */
export function parseTrial(stored: readonly string[] | undefined, outlines: readonly ScenarioOutline[]): Trial {
  if (!stored) {
    const [first = "", second = first] = outlines[0]!.actions;
    return { scenario: outlines[0]!.name, mode: "together", actions: [first, second] };
  }
  const [scenario = "", storedMode, ...rest] = stored;
  const mode = (Object.keys(TRIAL_MODES) as Mode[]).find((name) => TRIAL_MODES[name] === storedMode);
  if (!mode) throw scenarioError(`The counterexample has the unknown trial "${storedMode}". Search again.`);
  const [actions, failingHost] = mode === "refused" ? [rest.slice(0, -1), rest.at(-1)] : [rest, undefined];
  const outline = outlines.find(({ name }) => name === scenario);
  if (outline && actions.every((action) => outline.actions.includes(action)))
    return { scenario, mode, actions, failingHost };
  throw scenarioError(`There is no longer a scenario "${scenario}" with ${actions.join(" and ")}. Search again.`);
}

/** The name under which a trial's findings appear in the known-findings file. */
export function nameTrial({ scenario, mode, actions, failingHost }: Trial, outline: ScenarioOutline): string {
  const subject = isRedelivered({ mode }) ? nameJob(actions[0]!, outline) : undefined;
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
    overtaken: " overtaken by its job",
  };
  return qualifyName(scenario, (subject ?? actions.toSorted().join(" and ")) + (endings[mode] ?? ""));
}

export const qualifyName = (scenario: string, name: string): string =>
  scenario === "default" || scenario === name ? name : `${scenario}: ${name}`;
