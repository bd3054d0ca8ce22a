import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import { isSetByUser, type ResolvedOptions, resolveOptions } from "../../core/config/option.ts";
import { expandSecretPlaceholders } from "../../core/config/secret-variables.ts";
import { invalidOptionsError } from "../../core/errors.ts";
import { appOptions } from "../../jobs/options.ts";
import { REDELIVER_FAULT, SKIP_PER_STEP_KILLS_ASSUMPTION } from "../../jobs/plan-situations.ts";
import { RESULT_FILE, readResult } from "../../results/store.ts";
import { readStoredPlan } from "../../results/stored-document.ts";
import { type AppPlan, appPlanSchema } from "../../service/plan.ts";
import { EFFECTS_PLACEHOLDER } from "../app/contradictions.ts";
import { chooseAppRunMode } from "../app/modes.ts";
import { prepareAppRun } from "../app/prepare.ts";
import type { StoredAppArguments } from "../app/stored-options.ts";
import { commonOptions } from "../config/common-options.ts";
import { appOptionTable } from "../config/option-tables.ts";
import type { CommandRequestContext } from "../request.ts";
import type { PreparedRun } from "../run.ts";

type Texts = Record<string, readonly string[] | undefined>;

/**
 * Prepares a rerun of `harness app` with a stored plan's options and seed. Redis and output settings come from the
 * `replay` command line.
 */
export async function prepareAppReplay(
  path: string,
  options: ResolvedOptions<typeof commonOptions> & { texts: Texts },
  context: CommandRequestContext,
): Promise<PreparedRun> {
  const stored = expandSecretPlaceholders(readStoredPlan(path, "app", (value) => appPlanSchema.parse(value)));
  const given = dropEmptyPlaceholder(stored.given ?? readOlderOptions(path, stored));
  const { redis, redisBin, allowWrite, sandbox, allowPort = given.options.allowPort } = options.texts;
  const network = isSetByUser(options.origins.network) ? options.texts.network : given.options.network;
  // Never connect to a server address taken from a stored plan. The user must pass it again.
  if (given.options.redis && !redis?.length)
    throw invalidOptionsError(
      "This plan ran on a server that Holdfast did not start. Pass its address with --redis URL.",
    );
  const texts: Texts = {
    ...given.options,
    seed: [String(stored.seed)],
    redis: redis?.length ? redis : undefined,
    redisBin,
    network,
    allowPort,
    allowWrite,
    sandbox: isSetByUser(options.origins.sandbox) ? sandbox : undefined,
    known: ["none"],
    ...(!stored.hasOneFaultList && keepMeaningOfFaults(given)),
    ...skipNewerFaults(stored, given),
    ...keepTimedKills(stored, given),
  };
  const pick = <Value>(all: Record<string, Value>) =>
    Object.fromEntries(Object.entries(all).filter(([key]) => key in commonOptions));
  const known = { values: pick(options.values), texts: pick(options.texts), origins: pick(options.origins) };
  const resolved = resolveOptions(
    appOptionTable,
    [{ kind: "flag", nameOf: (key) => `${key} in ${path}`, texts }],
    known,
  );
  return await prepareAppRun(resolved, given.command, context);
}

/** Before 0.12, each of these names in `--only-faults` and `--skip-faults` stood for several faults of a search. */
const FORMER_GROUPS: Readonly<Record<string, readonly string[]>> = {
  "reset-handshake": ["reset-handshake", "close-handshake"],
  "postgres-restart": ["postgres-restart", "postgres-close", "postgres-cancel", "postgres-conflict"],
  "receiver-hang": ["delay-reply"],
  reset: ["reset", "reset-after-apply"],
  partition: ["partition", "delay-reply"],
};

/** Rewrites the fault options of a plan from before 0.12, so that they select the same faults as they did then. */
function keepMeaningOfFaults({ options }: StoredAppArguments): Texts {
  const mode = chooseAppRunMode(options);
  if (mode.runner === "trials") return { faults: options.faults?.map(emptyOnRestart) };
  const expand = (names: readonly string[]) => names.flatMap((name) => FORMER_GROUPS[name] ?? name);
  const [only, skipped] = [
    appOptions.onlyFaults.read(options.onlyFaults),
    appOptions.skipFaults.read(options.skipFaults),
  ];
  const kept = expand(Object.keys(FORMER_GROUPS).filter((group) => !skipped.some((name) => name === group)));
  return {
    onlyFaults: options.onlyFaults && mode.faults.filter((name) => expand(only).includes(name)),
    skipFaults: options.skipFaults && expand(skipped).filter((name) => !kept.includes(name)),
  };
}

/** Before 0.12, a plan's `redis-restart` lost all keys by default. */
const emptyOnRestart = (plan: string): string =>
  plan.replace(/(?<![\w./-])redis-restart(?![\w.-])(?:\(((?:[^()]|\([^()]*\))*)\))?/g, (fault, parameters = "") =>
    parameters.includes("emptied") ? fault : `redis-restart(${["emptied=yes", parameters].filter(Boolean).join(", ")})`,
  );

/**
 * Keeps the timed kills of a plan that had no others: any plan before 0.6, and one without an effect option before
 * 0.10.
 */
function keepTimedKills(plan: AppPlan, { options }: StoredAppArguments): Texts {
  const { killsAtEachStep, effects, work, situations, workerFaults, redelivery } = plan;
  const hasJobs = work.from === "bullmq" || "command" in work;
  const mayBeStepped = hasJobs && !options.faults?.length && chooseAppRunMode(options).runner === "trials";
  const wasTimed = effects ? killsAtEachStep === undefined : !situations && !workerFaults && redelivery !== "alone";
  return mayBeStepped && wasTimed ? { assume: [...(options.assume ?? []), SKIP_PER_STEP_KILLS_ASSUMPTION] } : {};
}

/** Skips the `redeliver` fault when replaying a 0.4 plan, which predates it. The fault would shift the job ids. */
function skipNewerFaults({ redelivery, work }: AppPlan, { options }: StoredAppArguments): Texts {
  const hadAllFaults =
    !options.faults?.length && !options.onlyFaults?.length && chooseAppRunMode(options).runner === "trials";
  const wouldHaveIt = hadAllFaults && (work.from === "bullmq" || work.from === "command for each job");
  const skipped = options.skipFaults ?? [];
  return wouldHaveIt && !redelivery && !skipped.join().includes(REDELIVER_FAULT)
    ? { skipFaults: [...skipped, REDELIVER_FAULT] }
    : {};
}

/**
 * Removes `{effects}` from a stored command that has no `--effect-http`, because older releases expanded the
 * placeholder to "" there.
 */
function dropEmptyPlaceholder({ options, command }: StoredAppArguments): StoredAppArguments {
  if (options.effectHttp) return { options, command };
  const drop = (text: string) => text.replaceAll(EFFECTS_PLACEHOLDER, "");
  const filled = ["env", "role", "data", ...(chooseAppRunMode(options).isVirtual ? ["start", "check"] : [])];
  const entries = Object.entries(options).map(([key, texts]) => [key, filled.includes(key) ? texts.map(drop) : texts]);
  return { options: Object.fromEntries(entries), command: command.map(drop) };
}

/**
 * Recovers the options of an older plan from its result.json. Results are redacted, so environment variables come from
 * the plan.
 */
function readOlderOptions(path: string, { command, env }: AppPlan): NonNullable<AppPlan["given"]> {
  if (!existsSync(join(dirname(path), RESULT_FILE)))
    throw invalidOptionsError(
      `${path} does not list the run's faults. Copy that run's ${RESULT_FILE} into the same folder.`,
    );
  const config = Object.entries(readResult(dirname(path)).config).filter(([key]) => key in appOptions);
  const options = Object.fromEntries(config.map(([key, value]) => [key, [value].flat().map(String)]));
  const variables = Object.entries(env).map(([name, value]) => `${name}=${value}`);
  return { options: { ...options, ...(variables.length > 0 && { env: variables }) }, command: [...command] };
}
