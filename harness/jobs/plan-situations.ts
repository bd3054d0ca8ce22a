// Decides from the options which rows of the table of situations a real run tests, and how. A check or an effect option
// adds the timed trials, and removes no row.
import { ORDINARY_EVENTS_TEST } from "../contracts/command-fault.ts";
import type { OptionValues } from "../core/config/option.ts";
import { invalidOptionsError } from "../core/errors.ts";
import { type AppPlan, addsOneJob, listSteppedFaults, type PlannedSituation } from "../service/plan.ts";
import { UNSEEN_STORES } from "../service/providers/known-ports.ts";
import type { appOptions } from "./options.ts";
import { canRun, DEFAULT_FAULTS, type DefaultFaultName, getSituation } from "./situations.ts";

type Options = OptionValues<typeof appOptions>;

export const REDELIVER_FAULT = "redeliver";
export const SKIP_PER_STEP_KILLS_ASSUMPTION = "no-restorable-state";

export const isFaultRequested = ({ faults, onlyFaults, skipFaults }: Options, fault: DefaultFaultName): boolean =>
  faults.length === 0 && !skipFaults.includes(fault) && (onlyFaults.length === 0 || onlyFaults.includes(fault));

const hasQueue = ({ start, bullmq, http }: Options): boolean => (start ?? bullmq) !== undefined && !http;

const hasEffectOption = ({ effect, effectFile, effectCommand, effectSql, effectHttp }: Options): boolean =>
  (effect ?? effectFile ?? effectCommand ?? effectSql ?? effectHttp) !== undefined;

/** Whether the user said what to check. */
export const hasOwnCheck = (values: Options): boolean =>
  hasEffectOption(values) || (values.check ?? values.never[0] ?? values.recoverWithin) !== undefined;

/** Whether the run mainly steps through one job, for which two workers suffice. */
export const isWorkerTest = (values: Options): boolean => hasQueue(values) && !values.redis && !hasOwnCheck(values);

/** Explains why one job cannot be put through this situation step by step. Undefined if it can. */
function explainUnstepped(values: Options, fault: DefaultFaultName): string | undefined {
  const { start, bullmq, http, topology, redis, network, scenario, assume, onlyFaults } = values;
  const hasStubs = network === "private";
  if ((start ?? bullmq) === undefined) return "it needs jobs from --start or --bullmq";
  if (http) return "with --http, the --start command sends requests instead of adding jobs";
  if (topology !== "single" || redis) return "it needs a single Redis server that Holdfast starts itself";
  if (getSituation(fault).needsStubs && !hasStubs && scenario === undefined)
    return "it needs stubs, so leave out --network host";
  if (fault !== REDELIVER_FAULT && fault !== "claim-race" && assume.includes(SKIP_PER_STEP_KILLS_ASSUMPTION))
    return `--assume ${SKIP_PER_STEP_KILLS_ASSUMPTION}`;
  // A producer without {id} may add its jobs only once, and the timed trials need them to observe the effect.
  if (hasStubs || !hasEffectOption(values) || start === undefined || addsOneJob(start)) return undefined;
  if (values.effectCommand !== undefined) return "with --effect-command, --start needs {id}";
  return onlyFaults.includes(fault)
    ? undefined
    : "--start has no {id}, so this fault is tested only if you list it in --only-faults";
}

/**
 * Chooses a row's runners. The choice never depends on the other rows, so naming another fault cannot weaken this one.
 */
function planSituation(values: Options, fault: DefaultFaultName): PlannedSituation | [] {
  const [isStepped, isTimed] = [canRun(fault, "stepped"), canRun(fault, "timed")];
  const isNamed = values.onlyFaults.includes(fault);
  const mayClaimRows = values.postgres !== undefined && values.start !== undefined && values.workers !== 1;
  if (fault === "claim-race" && !mayClaimRows && !isNamed) return [];
  const obstacle = isStepped && explainUnstepped(values, fault);
  if (obstacle && isNamed && !isTimed)
    throw invalidOptionsError(`--only-faults ${fault}: ${obstacle}. Change these options, or choose another fault.`);
  // The timed trials take minutes. They run if the user has a check for them, names them, or has no job that can be
  // stepped.
  const isWanted =
    hasOwnCheck(values) || (isNamed && !isStepped) || explainUnstepped(values, "worker-kill") !== undefined;
  const runs = [
    ...(isStepped && !obstacle ? (["stepped"] as const) : []),
    ...(isTimed && isWanted ? (["timed"] as const) : []),
  ];
  const whyNotStepped = (hasQueue(values) && obstacle) || undefined;
  return runs.length > 0 || whyNotStepped ? { fault, runs, whyNotStepped } : [];
}

/**
 * Plans a test of jobs on real processes.
 * @throws UsageError if `--only-faults` names a situation that the other options rule out
 */
export function planSituations(
  values: Options,
): Pick<AppPlan, "situations" | "hasStubs" | "redelivery" | "killsAtEachStep" | "workerFaults"> {
  const situations = DEFAULT_FAULTS.filter((fault) => isFaultRequested(values, fault)).flatMap((fault) =>
    planSituation(values, fault),
  );
  const stepped = listSteppedFaults({ situations });
  const isOnlyStepped = stepped.length > 0 && situations.every(({ runs }) => !runs.includes("timed"));
  return {
    situations,
    hasStubs: values.network === "private",
    redelivery: stepped.includes(REDELIVER_FAULT) ? "first" : undefined,
    killsAtEachStep: hasEffectOption(values) && stepped.includes("worker-kill"),
    workerFaults: isOnlyStepped ? stepped : undefined,
  };
}

/** Lists the tests that the options remove from a run in any mode, each followed by its reason in parentheses. */
export function listSkippedTests(values: Options, plan: AppPlan, isVirtual: boolean): string[] {
  const { faults, skipFaults, onlyFaults, workers, redis } = values;
  const { situations = [], effects } = plan;
  const unstepped = situations.flatMap(({ fault, runs, whyNotStepped }) =>
    whyNotStepped ? `${fault}${runs.length > 0 ? " at every step" : ""} (${whyNotStepped})` : [],
  );
  const stores = (plan.allowedPorts ?? []).map((port) =>
    typeof port === "string" ? `the server at ${port}` : `${UNSEEN_STORES[port] ?? "the server"} on port ${port}`,
  );
  return [
    stores.length > 0 &&
      effects?.in !== "command" &&
      `the data of ${stores.join(" and ")} (not compared, unless --effect-command reads it)`,
    faults.length > 0 && `the default faults (--faults${faults.join() === "none" ? " none" : ""})`,
    skipFaults.length > 0 && `${skipFaults.join(", ")} (--skip-faults)`,
    onlyFaults.length > 0 && "the other default faults (--only-faults)",
    workers === 1 && "races and takeovers between workers (--workers 1)",
    ...unstepped,
    plan.redelivery !== undefined &&
      effects?.in === "command" &&
      "what --effect-command reads outside Redis and PostgreSQL, after a redelivery (it cannot be restored)",
    plan.workerFaults !== undefined &&
      onlyFaults.length === 0 &&
      "outages of Redis and PostgreSQL (name them in --only-faults)",
    redis !== undefined && isFaultRequested(values, "redis-restart") && "redis-restart, redis-kill (--redis)",
    hasQueue(values) &&
      !(isVirtual && effects) &&
      isFaultRequested(values, "delay-request") &&
      `${ORDINARY_EVENTS_TEST} (use --virtual with an effect option)`,
  ].filter((line) => line !== false);
}
