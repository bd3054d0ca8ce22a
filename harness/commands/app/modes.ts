// Defines the modes of `harness app`. The help, option validation, `--dry-run`, `init --ci` and
// docs/reference/commands.md all use this table.

import type { appOptions } from "../../jobs/options.ts";
import { type DefaultFaultName, REAL_RUN_FAULTS, SIMULATED_FAULTS } from "../../jobs/situations.ts";
import { virtualOptions } from "../../jobs/virtual/options.ts";
import { listScenarioFaults } from "../../races/search/faults.ts";

export type AppOptionKey = keyof typeof appOptions | keyof typeof virtualOptions;

/** The unparsed option values from the user's input or from a stored plan. */
export type RawAppOptions = Readonly<Record<string, readonly string[] | undefined>>;

/** A group of options that a mode of `harness app` does not support, with the reason for the error message. */
export interface UnsupportedOptionGroup {
  options: readonly AppOptionKey[];
  /**
   * The error text that follows the option's name. It suggests no fix, because the right fix depends on the other
   * options.
   */
  reason: string;
  /** The error code with which these options are rejected. Default: `IMPOSSIBLE`. */
  code?: "NOT_VIRTUAL";
  /**
   * True: the options are rejected only as flags or API arguments. A configuration file or environment variable may set
   * them for other modes.
   */
  mayBeConfigured?: true;
  /** The values that are accepted all the same. */
  accepts?: RegExp;
}

/**
 * The requirements that a mode of `harness app` can place on the tested program, worded for the docs. `obstacles.ts`
 * checks them.
 */
export const APP_MODE_REQUIREMENTS = {
  reachableTicks:
    "if a cron job (`--due`) runs less often than every 10 s: Linux, no `--redis`, and a dynamically linked program that is not written in Go",
  nodeCommands: "each command must start a single Node process",
  visibleWork:
    "jobs must be visible through an `--effect` option, `--request`, `--http`, `--bullmq` or `--start` with `{id}`",
} as const;

export interface AppRunMode {
  name: string;
  /** The workload that the mode tests: `actions` from `--scenario` or `--tests`, or otherwise `jobs`. */
  work: "jobs" | "actions";
  isVirtual: boolean;
  /** The mode's one-line description in `harness app --help`. */
  summary: string;
  /** The options that this mode of `harness app` rejects. Every other option takes effect. */
  refuses: readonly UnsupportedOptionGroup[];
  needs: readonly (keyof typeof APP_MODE_REQUIREMENTS)[];
  /** Mode-specific option defaults, in command-line syntax. */
  defaults: { workers?: string; jobs?: string };
  /** The faults that the mode can inject, by their names in `--only-faults`. */
  faults: readonly DefaultFaultName[];
  /**
   * Selects how `prepare.ts` runs the mode: fault trials on real processes, a search in virtual time, or a search on
   * reused real processes.
   */
  runner: "trials" | "virtualSearch" | "warmSearch";
}

/**
 * Values that turn an option off, such as `--faults none`. They are accepted even where the option is otherwise
 * unsupported.
 */
export const ALWAYS_ACCEPTED_OPTION_VALUES: Partial<Record<AppOptionKey, string>> = {
  topology: "single",
  faults: "none",
};

export const JOB_ONLY_OPTIONS: UnsupportedOptionGroup = {
  options: [
    ...(["start", "due", "bullmq", "jobName", "queuePrefix", "jobOptions", "http", "request", "header"] as const),
    ...(["effect", "effectFile", "effectCommand", "effectSql", "effectHttp"] as const),
    ...(["check", "never", "answerWithin"] as const),
  ],
  reason: "applies only to tests of jobs. --scenario and --tests define their own requests and properties",
};
const ONLY_FOR_SEARCHES: UnsupportedOptionGroup = {
  options: ["time", "schedules", "cores", "shard"],
  reason: "applies only with --virtual, --scenario or --tests",
  mayBeConfigured: true,
};
const NOT_IN_VIRTUAL_TIME: UnsupportedOptionGroup = {
  options: ["effectCommand", "faults", "topology", "redis", "tests", "backgroundWithin", "envDefaults"],
  reason: "does not work in virtual time",
  code: "NOT_VIRTUAL",
};
const NOT_ON_WARM_PROCESSES: UnsupportedOptionGroup = {
  options: ["faults", "topology", "redis"],
  reason: "does not work with --scenario or --tests, which use one private Redis and their own set of faults",
};
const ONLY_FOR_REAL_PROCESSES: UnsupportedOptionGroup = {
  options: ["showOutput", "listen", "redisBin"],
  reason: "applies only to real processes",
  mayBeConfigured: true,
};
const ONLY_FOR_OUTAGES: UnsupportedOptionGroup = {
  options: ["duration", "sentinelName"],
  reason: "applies only to jobs on real processes",
  mayBeConfigured: true,
};
const ONLY_FOR_GENERATED_JOBS: UnsupportedOptionGroup = {
  ...JOB_ONLY_OPTIONS,
  options: ["data", "jobs", "rate"],
  mayBeConfigured: true,
};
const ONLY_FACTS_ABOUT_JOBS: UnsupportedOptionGroup = {
  options: ["assume"],
  reason: "takes only harmless=… and untested=ROUTE with --scenario or --tests",
  accepts: /^(harmless|untested)=/,
  mayBeConfigured: true,
};
const ONLY_FOR_SIMULATIONS: UnsupportedOptionGroup = {
  options: ["cores"],
  reason: "applies only with --virtual",
  mayBeConfigured: true,
};

const listActionFaults = (testbed: "virtual" | "warm"): DefaultFaultName[] =>
  SIMULATED_FAULTS.filter((name) => listScenarioFaults(testbed).includes(name));

/**
 * The modes of `harness app`. Searches default to few workers and jobs: each one slows every schedule, and two workers
 * suffice for a race.
 */
export const APP_RUN_MODES: readonly AppRunMode[] = [
  {
    name: "jobs on real processes",
    work: "jobs",
    isVirtual: false,
    summary: "The worker test, and outages under load, in any language",
    refuses: [ONLY_FOR_SEARCHES],
    needs: ["reachableTicks"],
    defaults: {},
    faults: REAL_RUN_FAULTS,
    runner: "trials",
  },
  {
    name: "jobs in virtual time",
    work: "jobs",
    isVirtual: true,
    summary: "Faults at each database command, for Node",
    refuses: [NOT_IN_VIRTUAL_TIME, ONLY_FOR_REAL_PROCESSES, ONLY_FOR_OUTAGES],
    needs: ["nodeCommands", "visibleWork"],
    defaults: { workers: "2", jobs: "4" },
    faults: SIMULATED_FAULTS,
    runner: "virtualSearch",
  },
  {
    name: "actions on real processes",
    work: "actions",
    isVirtual: false,
    summary: "Race conditions between requests, in any language",
    refuses: [
      JOB_ONLY_OPTIONS,
      ONLY_FOR_GENERATED_JOBS,
      ONLY_FACTS_ABOUT_JOBS,
      NOT_ON_WARM_PROCESSES,
      ONLY_FOR_OUTAGES,
      ONLY_FOR_SIMULATIONS,
    ],
    needs: [],
    defaults: { workers: "2" },
    faults: [...listActionFaults("warm"), "redeliver"],
    runner: "warmSearch",
  },
  {
    name: "actions in virtual time",
    work: "actions",
    isVirtual: true,
    summary: "Race conditions, with more faults, for Node",
    refuses: [
      JOB_ONLY_OPTIONS,
      ONLY_FOR_GENERATED_JOBS,
      ONLY_FACTS_ABOUT_JOBS,
      NOT_IN_VIRTUAL_TIME,
      ONLY_FOR_REAL_PROCESSES,
      ONLY_FOR_OUTAGES,
    ],
    needs: ["nodeCommands"],
    defaults: { workers: "2" },
    faults: listActionFaults("virtual"),
    runner: "virtualSearch",
  },
];

const findMode = (work: AppRunMode["work"], isVirtual: boolean): AppRunMode =>
  APP_RUN_MODES.find((mode) => mode.work === work && mode.isVirtual === isVirtual)!;

export function chooseAppRunMode({ scenario, tests, virtual, start, bullmq }: RawAppOptions): AppRunMode {
  const isVirtual = virtualOptions.virtual.read(virtual);
  // With --start or --bullmq on real processes, the run still tests jobs: a --scenario file then supplies only stubs
  // and ignore rules.
  const addsToJobs = !isVirtual && (start ?? bullmq) !== undefined;
  const hasActions = tests !== undefined || (scenario !== undefined && !addsToJobs);
  return findMode(hasActions ? "actions" : "jobs", isVirtual);
}

/**
 * The `harness app` mode that runs many schedules on the same real processes. The redelivery test also uses its search
 * and defaults.
 */
export const REUSED_PROCESSES_MODE: AppRunMode = findMode("actions", false);

/** The mode that a user gets by adding `--virtual`, or by leaving it out. */
export const toggleVirtualTimeMode = ({ work, isVirtual }: AppRunMode): AppRunMode => findMode(work, !isVirtual);

export const modeRejectsOption = (mode: AppRunMode, key: AppOptionKey): boolean =>
  mode.refuses.some(({ options, accepts }) => options.includes(key) && !accepts);

/** Describes the flags that select a mode of `harness app`, such as `--virtual with --scenario`. */
export function describeFlagsSelectingMode(mode: AppRunMode): string {
  if (mode.work === "jobs") return mode.isVirtual ? "--virtual" : "the default";
  const sources = (["scenario", "tests"] as const)
    .filter((key) => !modeRejectsOption(mode, key))
    .map((key) => `--${key}`);
  return `${mode.isVirtual ? "--virtual with " : ""}${sources.join(" or ")}`;
}
