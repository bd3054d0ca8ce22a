import { randomInt } from "node:crypto";
import { appOptions } from "../../app/options.ts";
import type { AppPlan } from "../../app/plan.ts";
import { expandAppFaults, makeFaultContext } from "../../app/real/fault-language.ts";
import { refuseLongGaps } from "../../app/real/ticks.ts";
import { virtualOptions } from "../../app/virtual/options.ts";
import { type Resolved, shellCommand } from "../../core/config/option.ts";
import { impossible } from "../../core/errors.ts";
import { learnSecrets } from "../../core/secrets.ts";
import { resolvePostgresTarget } from "../../postgres/faults.ts";
import { commonOptions, knownOptions } from "../config/common-options.ts";
import { baseFolder, pathOf } from "../config/config-file.ts";
import { readFaults } from "../lock/request.ts";
import { type RequestContext, replayCommand, resolveRequest } from "../request.ts";
import { readPlan } from "./read-plan.ts";
import type { AppRequest } from "./run.ts";
import type { GivenToApp } from "./stored-options.ts";

export const appTable = { ...appOptions, ...virtualOptions, ...knownOptions, ...commonOptions } as const;
export type AppOptions = Resolved<typeof appTable>;

export const asksForWarmProcesses = ({ values: { virtual, scenario, tests } }: AppOptions): boolean =>
  !virtual && (scenario ?? tests) !== undefined;

/**
 * Checks the options, and makes the plan. Starts nothing.
 * @param command the program and its arguments
 * @throws UsageError
 */
export async function makeAppRequest(
  options: AppOptions,
  command: readonly string[],
  context: RequestContext,
): Promise<AppRequest> {
  const { values, origins } = options;
  learnSecrets(command);
  const misplaced = Object.keys(virtualOptions).find(
    (key) => key !== "virtual" && /^(flag|code)$/.test(origins[key]?.kind ?? ""),
  );
  if (misplaced) throw impossible(`--${misplaced} belongs to a run in virtual time. Add --virtual, or leave it out.`);
  if (values.backgroundWithin !== undefined) throw impossible("--background-within needs --scenario or --tests.");
  const seed = values.seed ?? randomInt(2 ** 32);
  const plan = makePlan(options, command, seed, context);
  refuseLongGaps(plan);
  if (values.redis?.tls) {
    throw impossible(
      "--redis: this does not work with a server that needs TLS. Use a server without TLS for the test.",
    );
  }
  const topology = values.redis === undefined ? values.topology : "external";
  const planContext = makeFaultContext({
    workers: plan.workers,
    topology,
    hasPostgres: values.postgres !== undefined,
    roundMs: values.duration,
  });
  const faultTexts = values.faults.map((text) => resolvePostgresTarget(text, planContext.postgresNode));
  const faults =
    values.faults.length > 0 &&
    (await readFaults(faultTexts, baseFolder(origins.faults, context), planContext, context.cwd));
  const request = await resolveRequest("app", appTable, options, context, { seed });
  const program = command.length > 0 ? ` -- ${shellCommand(command)}` : "";
  const { skipFaults: _, onlyFaults: __, bail: ___, ...ofAllFaults } = appTable;
  return {
    ...request,
    plan,
    config: { ...request.config, program: [...command] },
    replay: request.replay + program,
    replayAll: faults ? undefined : replayCommand("app", ofAllFaults, options, { seed }) + program,
    given: faults
      ? {
          faults: expandAppFaults(faults, planContext, seed),
          lastsMs: values.duration,
        }
      : undefined,
    skipped: values.skipFaults,
    only: values.onlyFaults,
    bail: values.bail,
    topology,
    primaryName: values.sentinelName,
    showOutput: values.showOutput,
    postgres: values.postgres,
    externalServer: values.redis,
    listen: values.listen,
    redisBin: pathOf(values.redisBin, origins.redisBin, context),
  };
}

/** @throws UsageError */
export function makePlan(
  { values, texts, origins }: AppOptions,
  command: readonly string[],
  seed: number,
  context: RequestContext,
): AppPlan & { given: GivenToApp } {
  if (values.effectSql !== undefined && values.postgres === undefined)
    throw impossible(
      "--effect-sql reads the private PostgreSQL of the run. Add --postgres, or read a database of yours with --effect-command.",
    );
  const set = Object.keys({ ...appOptions, ...virtualOptions }).filter(
    (key) => key !== "shard" && (origins[key]?.kind ?? "default") !== "default",
  );
  return {
    ...readPlan({ ...values, seed, effectFile: pathOf(values.effectFile, origins.effectFile, context) }, command),
    given: { options: Object.fromEntries(set.map((key) => [key, [...(texts[key] ?? [])]])), command: [...command] },
  };
}
