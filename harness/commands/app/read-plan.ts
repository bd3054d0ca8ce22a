import { z } from "zod";
import { invalidOptionsError, messageOf, UsageError } from "../../core/errors.ts";
import { OVERRIDABLE_ASSUMPTION_NAMES } from "../../jobs/infer/guess.ts";
import { ASSUME_VALUES } from "../../jobs/options.ts";
import { planSituations } from "../../jobs/plan-situations.ts";
import { DECLARATIONS } from "../../service/assumptions.ts";
import { type AppPlan, addsOneJob, type EffectSource, type RequestIdentity, type Work } from "../../service/plan.ts";
import { parseTimetable } from "../../service/timetable.ts";
import { type AppOptionValues, listCompatibleFlags } from "./contradictions.ts";
import type { AppRunMode } from "./modes.ts";

/**
 * Parses the option values into a plan. `rejectConflictingOptions` validates their combination.
 * @param command the program and its arguments
 * @throws UsageError
 */
export function buildAppPlanFromOptions(
  values: AppOptionValues,
  command: readonly string[],
  mode: AppRunMode,
): AppPlan {
  const roles = readRoles(values, command);
  return {
    schema: "harness.plan/1",
    kind: "app",
    seed: values.seed ?? 0,
    workers: roles?.reduce((sum, { processes }) => sum + processes, 0) ?? values.workers,
    command: roles?.[0]?.command ?? command,
    roles,
    env: Object.fromEntries(values.env.map(readVariable)),
    envDefaults: values.envDefaults,
    work: readWork(values),
    effects: readEffects(values, mode),
    guarantee: values.guarantee,
    check: values.check,
    never: values.never.map((pattern) => readPattern("never", pattern).source),
    scenario: values.scenario,
    allowedPorts: values.allowPort.length > 0 ? [...new Set(values.allowPort)] : undefined,
    tests: values.tests,
    backgroundWithinMs: values.backgroundWithin,
    http: values.http || values.request !== undefined || mode.work === "actions",
    ...(mode.runner === "trials" && planSituations(values)),
    answerWithinMs: values.answerWithin,
    recoverWithinMs: values.recoverWithin,
    startWithinMs: values.startWithin,
    assume: values.assume.length > 0 ? Object.fromEntries(values.assume.map(readStatement)) : undefined,
  };
}

const MAX_WORKERS = 64;

/** Parses the `--role` options. If there are any, the command after `--` becomes an additional role named `worker`. */
function readRoles({ role, workers }: AppOptionValues, command: readonly string[]): AppPlan["roles"] {
  if (role.length === 0) {
    if (command.length > 0) return undefined;
    throw new UsageError(
      "harness app needs COMMAND: put the command that starts your program after --. For several commands, use --role.",
      {
        code: "MISSING_ARGUMENT",
      },
    );
  }
  const roles: NonNullable<AppPlan["roles"]> =
    command.length > 0 ? [{ name: "worker", command, processes: workers }] : [];
  for (const written of role) {
    const [, name, processes = "1", text] = /^([A-Za-z][\w-]{0,29})(?::([1-9]\d*))?=\s*(\S.*)$/s.exec(written) ?? [];
    if (name === undefined || text === undefined)
      throw badValue("role", written, "write NAME=COMMAND or NAME:N=COMMAND, such as 'worker:3=node worker.js'");
    if (roles.some((one) => one.name === name))
      throw badValue("role", written, `the role ${name} is already defined. Choose another name`);
    roles.push({ name, command: [text], processes: Number(processes) });
    if (roles.reduce((sum, one) => sum + one.processes, 0) > MAX_WORKERS)
      throw badValue("role", written, `the roles may have at most ${MAX_WORKERS} processes in total`);
  }
  return roles;
}

function readVariable(written: string): [string, string] {
  const [, name, value] = /^([A-Za-z_]\w*)=(.*)$/s.exec(written) ?? [];
  if (name === undefined || value === undefined)
    throw badValue("env", written, "write NAME=VALUE, such as QUEUE_REDIS={url}");
  return [name, value];
}

function readStatement(written: string): [string, boolean] {
  const name = written.replace(/^no-/, "");
  const isKnown = (known: string) => (known.endsWith("=") ? name.startsWith(known) && name !== known : name === known);
  if (OVERRIDABLE_ASSUMPTION_NAMES.some(isKnown) && written !== "effects") return [name, name === written];
  if (DECLARATIONS.some(isKnown) && name === written) return [name, true];
  throw badValue("assume", written, `write ${ASSUME_VALUES}`);
}

/** The job rate that represents `--rate max`, because a JSON plan cannot store Infinity. */
const MAX_PER_SECOND = 1e9;

function readDue(written: string, env: readonly string[]): Work {
  const { TZ } = Object.fromEntries(env.map(readVariable));
  try {
    return { from: "program", due: parseTimetable(written, TZ) };
  } catch (error) {
    const why = messageOf(error).replace(/\.$/, "");
    throw badValue("due", written, `${why}. Write a cron expression such as '51 0 * * *', or a period such as 10m`);
  }
}

function readWork({
  due,
  env,
  start,
  bullmq,
  request,
  header,
  data,
  jobName,
  queuePrefix,
  jobOptions,
  jobs,
  rate,
}: AppOptionValues): Work {
  const [one, other] = Object.entries({ start, bullmq, request, due }).flatMap(([flag, value]) =>
    value === undefined ? [] : [flag],
  );
  if (other !== undefined) throw invalidOptionsError(`--${one} and --${other} both add jobs. Remove one of them.`);
  if (due !== undefined) return readDue(due, env);
  const perSecond = rate === "max" ? MAX_PER_SECOND : rate.perMinute / 60;
  if (request !== undefined) {
    const [, method = "GET", path] = /^(?:([A-Za-z]+) +)?(\/[!-~]*)$/.exec(request) ?? [];
    if (path === undefined)
      throw badValue("request", request, "write a method and a path, such as 'POST /orders/{id}'");
    return {
      from: "requests",
      method: method.toUpperCase(),
      path,
      headers: Object.fromEntries(header.map(readHeader)),
      data,
      jobs,
      perSecond,
    };
  }
  if (bullmq !== undefined) {
    readJson("data", data, data.replaceAll("{id}", "1"));
    const options = jobOptions === undefined ? undefined : readJobOptions(jobOptions);
    return { from: "bullmq", queue: bullmq, jobName, prefix: queuePrefix, data, jobOptions: options, jobs, perSecond };
  }
  if (start === undefined) return { from: "program" };
  if (!addsOneJob(start)) return { from: "command", command: start };
  return { from: "command for each job", command: start, jobs, perSecond };
}

function readJson(flag: string, written: string, text = written): unknown {
  try {
    return JSON.parse(text);
  } catch (error) {
    throw badValue(flag, written, `it is not JSON (${messageOf(error)})`);
  }
}

function readJobOptions(written: string): Record<string, unknown> {
  const parsed = z.record(z.string(), z.unknown()).safeParse(readJson("job-options", written));
  if (parsed.success) return parsed.data;
  throw badValue("job-options", written, `write an object, such as '{"attempts":3}'`);
}

function readHeader(written: string): [string, string] {
  const [, name, value] = /^([\w-]+): *([ -~]*)$/.exec(written) ?? [];
  if (name === undefined || value === undefined)
    throw badValue("header", written, "write NAME: VALUE, such as 'X-Customer: {id}'");
  return [name, value];
}

function readEffects(values: AppOptionValues, mode: AppRunMode): EffectSource | undefined {
  const { due, effect, effectHttp, effectCommand, effectFile, effectSql } = values;
  const sources = { file: effectFile, command: effectCommand, sql: effectSql, http: effectHttp };
  const [one, other] = Object.entries(sources).flatMap(([name, value]) =>
    value === undefined ? [] : `--effect-${name}`,
  );
  if (other !== undefined)
    throw invalidOptionsError(`${one} and ${other} both show which jobs were done. Remove one of them.`);
  if (effectHttp !== undefined) {
    if (effect !== undefined)
      throw invalidOptionsError("With --effect-http, HTTP requests show which jobs were done: leave out --effect.");
    return { in: "requests", identity: readIdentity(effectHttp) };
  }
  const pattern = effect ?? "^.+$";
  // Count the capture groups: with an empty alternative the pattern matches "", and the match has one entry per group,
  // plus one.
  const lacksName =
    effect !== undefined && new RegExp(`${readPattern("effect", effect).source}|`).exec("")?.length === 1;
  if (lacksName && due === undefined) {
    const advice = "put the part that identifies the job in parentheses, as in 'sent invoice (\\S+)'";
    const mayBeDue = listCompatibleFlags(["due"], values, mode).length > 0;
    throw badValue(
      "effect",
      pattern,
      mayBeDue ? `${advice}. For a cron job, add --due, and the pattern needs no capture group` : advice,
    );
  }
  if (effectSql !== undefined) return { in: "sql", query: effectSql, pattern };
  if (effectCommand !== undefined) return { in: "command", command: effectCommand, pattern };
  if (effectFile !== undefined) return { in: "file", path: effectFile, pattern };
  return effect === undefined ? undefined : { in: "output", pattern };
}

function readPattern(flag: string, pattern: string): RegExp {
  try {
    const expression = new RegExp(pattern);
    if (expression.test("")) throw new Error("it matches every line");
    return expression;
  } catch (error) {
    throw badValue(flag, pattern, messageOf(error));
  }
}

function readIdentity(written: string): RequestIdentity {
  if (written === "path") return { in: "path" };
  const [, place, name] = /^(header|body):(\S+)$/.exec(written) ?? [];
  if ((place === "header" || place === "body") && name !== undefined) return { in: place, name };
  throw badValue("effect-http", written, "write path, header:NAME or body:FIELD");
}

const badValue = (flag: string, value: string, why: string) =>
  new UsageError(`--${flag} ${value}: ${why}.`, { code: "BAD_VALUE" });
