import type { CommandFault } from "../contracts/command-fault.ts";
import { refuseScenario } from "./file.ts";

/** The ways to play actions, each with its name in stored counterexamples. */
const MODES = {
  /** Two actions start concurrently. Reused processes play it many times. */
  together: "together",
  /** The second action starts while a command of the first is paused. */
  interleaved: "during",
  /** One action is hit by a fault, and its client retries. */
  retried: "retried",
  /** An external service returns an error to the action, and the client retries. */
  refused: "refused",
  /** An idempotent action is called twice. */
  twice: "twice",
  /** A stub calls back before its own answer. */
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
  /** A baseline that waits as long as `retried` does. */
  "serial-after-recovery": "serial-patient",
  /** A baseline: each action waits only for the answer of the one before it. */
  "back-to-back": "back-to-back",
  /** One action alone, to learn its commands. */
  profiling: "watched",
  /** No action, to learn what the service does while idle. */
  idle: "idle",
} as const;

export type Mode = keyof typeof MODES;

export interface Trial {
  scenario: string;
  mode: Mode;
  actions: readonly string[];
  /** In mode `refused`, the host whose stub returns the error. */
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
  /** True if its setup sends no request, and it has no stubs. On reused processes, all such scenarios of a file run on the same ones. */
  sharesStart?: boolean | undefined;
  /** The Redis keys whose values are compared, as `key:` resources. */
  comparedKeys?: readonly string[] | undefined;
  /** True if its one action only puts a job of `--start` or `--bullmq` into its queue. */
  isJob?: boolean | undefined;
  /** Present if the action was recorded from the user's tests. */
  recorded?: Recorded | undefined;
}

export interface Recorded {
  status: number;
  hasWritten: boolean;
  /** Decides the order of the search: whether the request read and then wrote the same data without a lock, and how many kinds of commands it sent. */
  priority?: { isLikelyToRace: boolean; commands: number } | undefined;
  /** For a numbered name such as `POST /orders (2)`, a sentence that identifies the test request. */
  origin?: string | undefined;
}

export const PAUSE = "delay-request";
/** On reused processes, this pause lets the leases of its process expire. */
export const LONG_PAUSE = "worker-stop";

export const isRetried = ({ mode }: Trial): boolean => mode === "retried" || mode === "refused";

export const isRedelivered = ({ mode }: Pick<Trial, "mode">): boolean => mode.startsWith("redelivered");

/** The name of the job that an action adds, as the table of routes has it. */
export const nameJob = (action: string, { isJob }: Pick<ScenarioOutline, "isJob">): string =>
  isJob ? "the job" : `the job of ${action}`;

export const storeTrial = ({ scenario, mode, actions, failingHost }: Trial): string[] => [
  scenario,
  MODES[mode],
  ...actions,
  ...(failingHost === undefined ? [] : [failingHost]),
];

/**
 * @param stored undefined: the first two actions of the first scenario start concurrently
 * @throws UsageError if the scenarios no longer have this trial
 */
export function readTrial(stored: readonly string[] | undefined, outlines: readonly ScenarioOutline[]): Trial {
  if (!stored) {
    const [first = "", second = first] = outlines[0]!.actions;
    return { scenario: outlines[0]!.name, mode: "together", actions: [first, second] };
  }
  const [scenario = "", storedMode, ...rest] = stored;
  const mode = (Object.keys(MODES) as Mode[]).find((name) => MODES[name] === storedMode);
  if (!mode) throw refuseScenario(`The counterexample has the unknown trial "${storedMode}". Search again.`);
  const [actions, failingHost] = mode === "refused" ? [rest.slice(0, -1), rest.at(-1)] : [rest, undefined];
  const outline = outlines.find(({ name }) => name === scenario);
  if (outline && actions.every((action) => outline.actions.includes(action)))
    return { scenario, mode, actions, failingHost };
  throw refuseScenario(`There is no longer a scenario "${scenario}" with ${actions.join(" and ")}. Search again.`);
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
  return qualify(scenario, (subject ?? actions.toSorted().join(" and ")) + (endings[mode] ?? ""));
}

export const qualify = (scenario: string, name: string): string =>
  scenario === "default" || scenario === name ? name : `${scenario}: ${name}`;
