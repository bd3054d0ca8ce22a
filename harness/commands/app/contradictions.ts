// Rejects invalid combinations of `harness app` options. Error messages suggest only options that the user can actually
// add.

import { flagName, type OptionValues } from "../../core/config/option.ts";
import { invalidOptionsError, UsageError } from "../../core/errors.ts";
import type { appOptions } from "../../jobs/options.ts";
import { hasOwnCheck, REDELIVER_FAULT } from "../../jobs/plan-situations.ts";
import { type AppPlan, listCommands, listRoles, listSteppedFaults } from "../../service/plan.ts";
import { type AppRunMode, modeRejectsOption } from "./modes.ts";

export type AppOptionValues = OptionValues<typeof appOptions>;
type Key = keyof AppOptionValues;

const EFFECT_OPTIONS = ["effect", "effectFile", "effectSql", "effectCommand", "effectHttp"] as const;

/** Groups of mutually exclusive `harness app` options. */
const EXCLUSIVE_OPTIONS: readonly (readonly Key[])[] = [
  ["start", "bullmq", "request", "due"],
  ["effectFile", "effectSql", "effectCommand", "effectHttp"],
  ["effect", "effectHttp"],
];

/**
 * Lists the flags among `keys` that an error message may suggest: those that the run's mode supports, and that conflict
 * with no option already set.
 */
export function listCompatibleFlags(keys: readonly Key[], values: AppOptionValues, mode: AppRunMode): string[] {
  const hasCompetitor = (key: Key) =>
    EXCLUSIVE_OPTIONS.some(
      (group) => group.includes(key) && group.some((other) => other !== key && values[other] !== undefined),
    );
  return keys.filter((key) => !modeRejectsOption(mode, key) && !hasCompetitor(key)).map((key) => `--${flagName(key)}`);
}

const joinWithOr = (words: readonly string[]): string =>
  words.length > 1 ? `${words.slice(0, -1).join(", ")} or ${words.at(-1)}` : words.join();

/** Rejects `harness app` options that conflict, or that lack an option on which they depend. @throws UsageError */
export function rejectConflictingOptions(values: AppOptionValues, plan: AppPlan, mode: AppRunMode): void {
  const { effects, http } = plan;
  const stepsThroughJob = listSteppedFaults(plan).length > 0;
  /** Suggests adding one of the `wanted` options, or removing the option that depends on them. */
  const advise = (wanted: readonly Key[], needy: Key) => {
    const addable = listCompatibleFlags(wanted, values, mode);
    const flag = `--${flagName(needy)}`;
    return addable.length > 0 ? `Add ${joinWithOr(addable)}, or leave out ${flag}.` : `Leave out ${flag}.`;
  };
  const rules: readonly (readonly [isBroken: unknown, message: string])[] = [
    [
      values.due !== undefined && !effects,
      `--due needs a way to see that each scheduled run took effect. ${advise(EFFECT_OPTIONS, "due")}`,
    ],
    [
      values.redis && values.topology !== "single",
      "--topology starts new Redis servers, but --redis uses an existing one. Remove one of them.",
    ],
    [
      values.faults.length > 0 && values.skipFaults.length > 0,
      "--skip-faults removes some default faults, and --faults replaces them. Remove one of them.",
    ],
    [
      values.onlyFaults.length > 0 && values.faults.length + values.skipFaults.length > 0,
      "--only-faults chooses among the default faults. Remove it, or remove --faults and --skip-faults.",
    ],
    [
      values.answerWithin !== undefined && !http,
      `--answer-within measures the requests to APP_URL. ${advise(values.start ? ["http"] : ["request"], "answerWithin")}`,
    ],
    [
      values.header.length > 0 && values.request === undefined,
      `--header applies only to --request. ${advise(["request"], "header")}`,
    ],
    ...(["jobOptions", "jobName", "queuePrefix"] as const).map(
      (key) =>
        [
          values[key] !== undefined && values.bullmq === undefined,
          `--${flagName(key)} applies only to --bullmq. ${advise(["bullmq"], key)}`,
        ] as const,
    ),
    [
      stepsThroughJob && plan.workerFaults?.join() !== REDELIVER_FAULT && !plan.hasStubs && !hasOwnCheck(values),
      "With --network host, the worker test could reach your real providers. Leave out --network.",
    ],
    [
      values.http && values.request === undefined && values.start === undefined,
      `--http needs traffic, sent either by Holdfast or by your --start command to $APP_URL. ${advise(["request", "start"], "http")}`,
    ],
    [
      !effects &&
        mode.work === "jobs" &&
        !stepsThroughJob &&
        !findsOwnEffects(plan, values) &&
        values.guarantee !== "exactly-once",
      `--guarantee needs a way to see which jobs were done. ${advise(EFFECT_OPTIONS, "guarantee")}`,
    ],
    [
      mode.work === "jobs" && values.backgroundWithin !== undefined && !stepsThroughJob,
      "In a test of jobs, --background-within applies only to the faults that step through one job. This run has none of them. Remove --background-within.",
    ],
  ];
  for (const [isBroken, message] of rules) if (isBroken) throw invalidOptionsError(message);
  requireProperty(values, plan, mode);
}

/**
 * Whether the run has stubs, and jobs whose calls it can observe there. The first job, which shows them, needs a
 * private Redis.
 */
const findsOwnEffects = ({ hasStubs, work }: AppPlan, { redis }: AppOptionValues): boolean =>
  hasStubs === true && !redis && (work.from === "bullmq" || "command" in work);

/** Thrown if a run has neither a check nor jobs whose effects it can find by itself. */
export class NothingToCheckError extends UsageError {}

function requireProperty(values: AppOptionValues, plan: AppPlan, mode: AppRunMode): void {
  const { effects, check, never = [], http, command, work } = plan;
  if (effects || check !== undefined || never.length > 0 || http || values.recoverWithin !== undefined) return;
  if (plan.workerFaults || findsOwnEffects(plan, values)) return;
  const misplaced = command.find((word) => /^--(effect|check|never|request)/.test(word));
  if (misplaced)
    throw new UsageError(
      `${misplaced} comes after \`--\`, so it would be passed to your program. Move it before \`--\`.`,
      {
        code: "NO_EFFECT",
      },
    );
  const isWorkHidden = mode.needs.includes("visibleWork") && !("jobs" in work);
  const others = listCompatibleFlags(isWorkHidden ? ["request"] : ["check", "never", "request"], values, mode);
  const sentences = [
    "Say which line of the program's output shows that a job was done: --effect 'sent invoice (\\S+)'.",
    `If a file, a database or an HTTP request shows that a job was done, use ${joinWithOr(listCompatibleFlags(EFFECT_OPTIONS.slice(1), values, mode))}.`,
    ...(others.length > 0 ? [`Or specify another check with ${joinWithOr(others)}.`] : []),
  ];
  throw new NothingToCheckError(sentences.join(" "), { code: "NO_EFFECT" });
}

export const EFFECTS_PLACEHOLDER = "{effects}";

/** Rejects the `{effects}` placeholder if the run has no HTTP endpoint to substitute for it. @throws UsageError */
export function rejectUnusableEffectsPlaceholder(plan: AppPlan, mode: AppRunMode): void {
  const { effects, env, work } = plan;
  if (effects?.in === "requests") return;
  // Search the --start and --check commands for `{effects}` only in virtual time, because real runs do not expand it
  // there.
  const commands = mode.isVirtual ? listCommands(plan) : listRoles(plan).flatMap(({ command }) => command);
  const places = [
    ...Object.entries(env).map(([name, value]) => [`--env ${name}`, value] as const),
    ...("data" in work ? [["--data", work.data] as const] : []),
    ...commands.map((line) => ["A command", line] as const),
  ];
  const [place] = places.find(([, text]) => text.includes(EFFECTS_PLACEHOLDER)) ?? [];
  if (place === undefined) return;
  const remedy = effects ? "Use --effect-http as the only effect option" : "Add --effect-http";
  const advice = modeRejectsOption(mode, "effectHttp")
    ? `Replace ${EFFECTS_PLACEHOLDER} with an address, and add a stub for that address to the scenario file.`
    : `${remedy}, or replace ${EFFECTS_PLACEHOLDER} with an address.`;
  throw invalidOptionsError(
    `${place} contains ${EFFECTS_PLACEHOLDER}, but this run has no HTTP endpoint that records effects. ${advice}`,
  );
}
