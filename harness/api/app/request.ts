import { randomInt } from "node:crypto";
import { effectPattern } from "../../app/effects.ts";
import { appOptions } from "../../app/options.ts";
import type { AppPlan, EffectSource, RequestIdentity, Work } from "../../app/plan.ts";
import { type Resolved, shellQuote } from "../../core/config/option.ts";
import { impossible, messageOf, UsageError } from "../../core/errors.ts";
import { randomStream } from "../../core/random-stream.ts";
import { expandFaults, type PlanContext } from "../../faults/plan-language/fault-plan.ts";
import { faultRegistry } from "../../faults/registry.ts";
import { commonOptions } from "../config/common-options.ts";
import { baseFolder, pathOf } from "../config/config-file.ts";
import { readFaults } from "../lock/request.ts";
import { type RequestContext, resolveRequest } from "../request.ts";
import type { AppRequest } from "./run.ts";

export const appTable = { ...appOptions, ...commonOptions } as const;
type AppOptions = Resolved<typeof appTable>;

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
  const seed = values.seed ?? randomInt(2 ** 32);
  const plan: AppPlan = {
    schema: "harness.plan/1",
    kind: "app",
    seed,
    workers: values.workers,
    command,
    env: Object.fromEntries(values.env.map(readVariable)),
    work: readWork(values),
    effects: readEffects(values, pathOf(values.effectFile, origins.effectFile, context), command),
  };
  if (values.redis?.tls) {
    throw impossible(
      "--redis: this does not work with a server that needs TLS. Use a server without TLS for the test.",
    );
  }
  const expand = async (texts: readonly string[], roundMs: number) => {
    const planContext: PlanContext = {
      faults: faultRegistry,
      counts: { nodes: 1, workers: values.workers, sentinels: 0 },
      roundMs,
      rounds: 1,
      topology: values.redis === undefined ? "single" : "external",
      refusesHarmfulFaults: true,
      hasForeignWorkers: true,
    };
    const faults = await readFaults(texts, baseFolder(origins.faults, context), planContext, context.cwd);
    return expandFaults(faults, planContext, (entry) => randomStream(seed, "faults", 1, entry));
  };
  const request = await resolveRequest("app", appTable, options, context, { seed });
  return {
    ...request,
    plan,
    config: { ...request.config, program: [...command] },
    replay: `${request.replay} -- ${command.map(shellQuote).join(" ")}`,
    given:
      values.faults.length === 0
        ? undefined
        : { faults: await expand(values.faults, values.duration), lastsMs: values.duration },
    expand: ({ faults, lastsMs }) => expand([faults], lastsMs),
    showOutput: values.showOutput,
    externalServer: values.redis,
    listen: values.listen,
    redisBin: pathOf(values.redisBin, origins.redisBin, context),
  };
}

type AppValues = AppOptions["values"];

function readVariable(written: string): [string, string] {
  const [, name, value] = /^([A-Za-z_]\w*)=(.*)$/s.exec(written) ?? [];
  if (name === undefined || value === undefined)
    throw badValue("env", written, "write NAME=VALUE, such as QUEUE_REDIS={url}");
  return [name, value];
}

/** The plan is stored as JSON, which has no infinity. */
const MAX_PER_SECOND = 1e9;

function readWork({ start, bullmq, data, jobs, rate }: AppValues): Work {
  if (start !== undefined && bullmq !== undefined) {
    throw impossible("--start and --bullmq both add jobs. Leave one of them out.");
  }
  const perSecond = rate === "max" ? MAX_PER_SECOND : rate.perMinute / 60;
  if (bullmq !== undefined) {
    try {
      JSON.parse(data.replaceAll("{id}", "1"));
    } catch (error) {
      throw badValue("data", data, `it is not JSON (${messageOf(error)})`);
    }
    return { from: "bullmq", queue: bullmq, data, jobs, perSecond };
  }
  if (start === undefined) return { from: "program" };
  if (!start.includes("{id}")) return { from: "command", command: start };
  return { from: "command for each job", command: start, jobs, perSecond };
}

function readEffects(
  { effect, effectHttp }: AppValues,
  effectFile: string | undefined,
  command: readonly string[],
): EffectSource {
  if (effectHttp !== undefined) {
    if (effect ?? effectFile) {
      throw impossible(
        "With --effect-http, HTTP requests show which jobs were done: leave out --effect and --effect-file.",
      );
    }
    return { in: "requests", identity: readIdentity(effectHttp) };
  }
  if (effect === undefined && effectFile === undefined) {
    const misplaced = command.find((word) => word.startsWith("--effect"));
    if (misplaced) {
      throw new UsageError(`${misplaced} stands after \`--\`, where the command of your program is. Put it before.`, {
        code: "NO_EFFECT",
      });
    }
    throw new UsageError(
      "Say which line of the program's output shows that a job was done: --effect 'sent invoice (\\S+)'. " +
        "If a file or an HTTP request shows it, use --effect-file or --effect-http.",
      { code: "NO_EFFECT" },
    );
  }
  const pattern = effect ?? "^.+$";
  let groups = 0;
  try {
    if (effectPattern(pattern).test("")) throw new Error("it matches every line");
    // With an empty alternative, the pattern matches the empty text. The match has one entry for each group, plus one.
    groups = (effectPattern(`${pattern}|`).exec("")?.length ?? 1) - 1;
  } catch (error) {
    throw badValue("effect", pattern, messageOf(error));
  }
  if (effect !== undefined && groups === 0) {
    throw badValue(
      "effect",
      pattern,
      "put the part that identifies the job in parentheses, as in 'sent invoice (\\S+)'",
    );
  }
  return effectFile === undefined ? { in: "output", pattern } : { in: "file", path: effectFile, pattern };
}

function readIdentity(written: string): RequestIdentity {
  if (written === "path") return { in: "path" };
  const [, place, name] = /^(header|body):(\S+)$/.exec(written) ?? [];
  if ((place === "header" || place === "body") && name !== undefined) return { in: place, name };
  throw badValue("effect-http", written, "write path, header:NAME or body:FIELD");
}

const badValue = (flag: string, value: string, why: string) =>
  new UsageError(`--${flag} ${value}: ${why}.`, { code: "BAD_VALUE" });
