import { z } from "zod";
import { GUESS_NAMES } from "../../app/infer/guess.ts";
import type { appOptions } from "../../app/options.ts";
import type { AppPlan, EffectSource, RequestIdentity, Work } from "../../app/plan.ts";
import { parseTimetable } from "../../app/program/timetable.ts";
import type { OptionValues } from "../../core/config/option.ts";
import { impossible, messageOf, UsageError } from "../../core/errors.ts";

type AppValues = OptionValues<typeof appOptions>;

/**
 * @param command the program and its arguments
 * @throws UsageError
 */
export function readPlan(values: AppValues, command: readonly string[]): AppPlan {
  const roles = readRoles(values, command);
  const plan: AppPlan = {
    schema: "harness.plan/1",
    kind: "app",
    seed: values.seed ?? 0,
    workers: roles?.reduce((sum, { processes }) => sum + processes, 0) ?? values.workers,
    command: roles?.[0]?.command ?? command,
    roles,
    env: Object.fromEntries(values.env.map(readVariable)),
    work: readWork(values),
    effects: readEffects(values),
    guarantee: values.guarantee,
    check: values.check,
    never: values.never.map((pattern) => readPattern("never", pattern).source),
    scenario: values.scenario,
    tests: values.tests,
    backgroundWithinMs: values.backgroundWithin,
    http: values.http || values.request !== undefined || (values.scenario ?? values.tests) !== undefined,
    answerWithinMs: values.answerWithin,
    recoverWithinMs: values.recoverWithin,
    startWithinMs: values.startWithin,
    assume: values.assume.length > 0 ? Object.fromEntries(values.assume.map(readStatement)) : undefined,
  };
  refuseContradictions(values, plan);
  return plan;
}

function refuseContradictions(values: AppValues, { effects, check, never = [], http, command }: AppPlan): void {
  const { scenario = values.tests, start, bullmq, request, answerWithin } = values;
  const rules: readonly (readonly [isBroken: unknown, message: string])[] = [
    [
      scenario &&
        (effects ||
          never.length > 0 ||
          [check, start, bullmq, request, answerWithin].some((value) => value !== undefined)),
      "A scenario, like --tests, brings its own requests and properties. Leave out --request, --start, --bullmq, --effect, --check, --never and --answer-within.",
    ],
    [
      values.due !== undefined && !effects,
      "--due counts the effects of each tick. Add --effect, --effect-file, --effect-sql, --effect-command or --effect-http.",
    ],
    [
      values.redis && values.topology !== "single",
      "--topology starts servers, and --redis uses yours. Leave one of them out.",
    ],
    [
      values.faults.length > 0 && values.skipFaults.length > 0,
      "--skip-faults leaves out default faults, and --faults replaces them. Leave one of them out.",
    ],
    [
      values.onlyFaults.length > 0 && values.faults.length + values.skipFaults.length > 0,
      "--only-faults chooses among the default faults. Leave it out, or leave out --faults and --skip-faults.",
    ],
    [
      values.answerWithin !== undefined && !http,
      "--answer-within measures the requests to APP_URL. Add --request, or --http with --start.",
    ],
    [
      values.header.length > 0 && values.request === undefined,
      "--header belongs to --request. Add this, or leave the header out.",
    ],
    [
      values.jobOptions !== undefined && values.bullmq === undefined,
      "--job-options belongs to --bullmq. Add this, or leave the options out.",
    ],
    [
      values.http && values.request === undefined && values.start === undefined,
      "--http needs requests: add --request 'GET /', or --start with a command that sends them to $APP_URL.",
    ],
    [
      !effects && !scenario && values.guarantee !== "exactly-once",
      "--guarantee counts the effects of jobs. Add --effect, --effect-file, --effect-sql, --effect-command or --effect-http.",
    ],
  ];
  for (const [isBroken, message] of rules) if (isBroken) throw impossible(message);
  if (effects || check !== undefined || never.length > 0 || http || values.recoverWithin !== undefined) return;
  const misplaced = command.find((word) => /^--(effect|check|never|request)/.test(word));
  throw new UsageError(
    misplaced
      ? `${misplaced} stands after \`--\`, where the command of your program is. Put it before.`
      : "Say which line of the program's output shows that a job was done: --effect 'sent invoice (\\S+)'. " +
          "If a file, a database or an HTTP request shows it, use --effect-file, --effect-sql, --effect-command or --effect-http. " +
          "Or say what else must hold, with --check, --never or --request.",
    { code: "NO_EFFECT" },
  );
}

const MAX_WORKERS = 64;

/** The command after `--` is one more role, if there are others. */
function readRoles({ role, workers }: AppValues, command: readonly string[]): AppPlan["roles"] {
  if (role.length === 0) {
    if (command.length > 0) return undefined;
    throw new UsageError(
      "harness app needs COMMAND: the command that starts one worker, after --. Or name several with --role.",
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
      throw badValue("role", written, `there is a role ${name} already. Choose another name`);
    roles.push({ name, command: [text], processes: Number(processes) });
    if (roles.reduce((sum, one) => sum + one.processes, 0) > MAX_WORKERS)
      throw badValue("role", written, `all roles together may have ${MAX_WORKERS} processes`);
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
  if (GUESS_NAMES.some(isKnown)) return [name, name === written];
  throw badValue(
    "assume",
    written,
    "write job-names, job-lock=PATTERN, periodic-lock=KEY, idle-waits or machine-stalls, or one of them after no-",
  );
}

/** The plan is stored as JSON, which has no infinity. */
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

function readWork({ due, env, start, bullmq, request, header, data, jobOptions, jobs, rate }: AppValues): Work {
  const [one, other] = Object.entries({ start, bullmq, request, due }).flatMap(([flag, value]) =>
    value === undefined ? [] : [flag],
  );
  if (other !== undefined) throw impossible(`--${one} and --${other} both add jobs. Leave one of them out.`);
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
    return { from: "bullmq", queue: bullmq, data, jobOptions: options, jobs, perSecond };
  }
  if (start === undefined) return { from: "program" };
  if (!start.includes("{id}")) return { from: "command", command: start };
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

function readEffects({
  due,
  effect,
  effectHttp,
  effectCommand,
  effectFile,
  effectSql,
}: AppValues): EffectSource | undefined {
  const sources = { file: effectFile, command: effectCommand, sql: effectSql, http: effectHttp };
  const [one, other] = Object.entries(sources).flatMap(([name, value]) =>
    value === undefined ? [] : `--effect-${name}`,
  );
  if (other !== undefined)
    throw impossible(`${one} and ${other} both show which jobs were done. Leave one of them out.`);
  if (effectHttp !== undefined) {
    if (effect !== undefined)
      throw impossible("With --effect-http, HTTP requests show which jobs were done: leave out --effect.");
    return { in: "requests", identity: readIdentity(effectHttp) };
  }
  const pattern = effect ?? "^.+$";
  // With an empty alternative, the pattern matches the empty text. The match has one entry for each group, plus one.
  const lacksName =
    effect !== undefined && new RegExp(`${readPattern("effect", effect).source}|`).exec("")?.length === 1;
  if (lacksName && due === undefined)
    throw badValue(
      "effect",
      pattern,
      "put the part that identifies the job in parentheses, as in 'sent invoice (\\S+)'. A scheduled job needs no name if you give --due",
    );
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
