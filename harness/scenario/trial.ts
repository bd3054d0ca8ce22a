import type { CommandFault } from "../contracts/command-fault.ts";
import { refuseScenario } from "./file.ts";

/** The ways to play actions, each with its name in stored counterexamples. */
const MODES = {
  /** Two actions start at once. Warm processes play it many times. */
  together: "together",
  /** The second action starts while a command of the first is paused. */
  interleaved: "during",
  /** One action meets a fault, and its client tries again. */
  retried: "retried",
  /** The same, and the fault is an error of an outside service. */
  refused: "refused",
  /** An idempotent action is called twice. */
  twice: "twice",
  /** A stand-in calls back before its own answer. */
  "early-callback": "early-callback",
  /** A stand-in sends each callback twice at once. */
  "double-callback": "double-callback",
  /** The job of an action goes to a second worker, while a command of the first is paused. */
  redelivered: "redelivered",
  /** The same, and the first worker is killed when the second has skipped the job. */
  "redelivered-and-killed": "redelivered-and-killed",
  /** The job of an action comes again after its end. */
  "redelivered-afterwards": "redelivered-afterwards",
  /** The same, after the leases that it has left have expired. */
  "redelivered-late": "redelivered-late",
  /** The job of an action runs while a later command of that action is paused. */
  overtaken: "overtaken",
  /** A reference: each action waits for the background work of the one before it. */
  serial: "serial",
  /** A reference that waits as long as `retried` does. */
  "serial-after-recovery": "serial-patient",
  /** A reference: each action waits only for the answer of the one before it. */
  "back-to-back": "back-to-back",
  /** One action alone, to learn its commands. */
  profiling: "watched",
  /** No action, to learn what the service does unasked. */
  idle: "idle",
} as const;

export type Mode = keyof typeof MODES;

export interface Trial {
  scenario: string;
  mode: Mode;
  actions: readonly string[];
  /** Only `refused` has it. */
  failingHost?: string | undefined;
}

export interface Schedule {
  trial: Trial;
  faults: readonly CommandFault[];
  /** Only a reference or a plain pair has it. Runs with different numbers begin at different processes, and get other ids, random values and times. */
  variant?: number | undefined;
}

/** What a search knows of a scenario. It is plain data, because the scenario's code may run in another process. */
export interface ScenarioOutline {
  name: string;
  actions: string[];
  idempotent: readonly string[];
  ignore: readonly string[];
  hosts: string[];
  /** True: only the two different actions meet, because other scenarios test each of them. */
  isPairOnly?: boolean | undefined;
  /** True: its setup sends no request, and it has no stand-ins. On warm processes, all such scenarios of a file run on the same ones. */
  sharesStart?: boolean | undefined;
  /** The keys in Redis whose values are compared, as subjects of an access. */
  comparedKeys?: readonly string[] | undefined;
  /** True: its one action only puts a job of `--start` or `--bullmq` into its queue. */
  isJob?: boolean | undefined;
  /** Only a request of the user's tests has it. Nobody chose such a request, so its findings are graded. */
  recorded?: Recorded | undefined;
}

export interface Recorded {
  status: number;
  hasWritten: boolean;
  /** If its name has a number, this sentence says which request of the tests it is. */
  origin?: string | undefined;
}

export const PAUSE = "delay-request";
/** On warm processes, this pause lets the leases of its process expire. */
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
 * @param stored undefined: the first two actions of the first scenario start at once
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

/** The name by which a file of known findings knows the findings of a trial. */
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
