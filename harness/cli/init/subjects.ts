// Turns the latest runs of a project into the commands of a workflow.

import { existsSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { hasSteadyLoad } from "../../../reports/compare/stored-speed.ts";
import { chooseAppRunMode } from "../../commands/app/modes.ts";
import { findLatestAppPlan, readAppPlan } from "../../commands/app/stored-options.ts";
import { commonOptions } from "../../commands/config/common-options.ts";
import { appOptionTable } from "../../commands/config/option-tables.ts";
import { findNewestRun } from "../../commands/stored-run.ts";
import { type LockPlan, parseLockPlan } from "../../contracts/lock-plan.ts";
import { BRIDGED_LANGUAGES, type BridgedLanguage } from "../../contracts/module-ref.ts";
import { flagName, shellCommand } from "../../core/config/option.ts";
import { isBuiltInWorkload } from "../../core/folders.ts";
import { registerArgumentSecrets } from "../../core/secrets.ts";
import { realRunOnlyOptions } from "../../lock/options.ts";
import type { LockResult } from "../../results/lock-schema.ts";
import type { Result } from "../../results/result-schema.ts";
import { PLAN_FILE, RESULT_FILE, readResult } from "../../results/store.ts";
import { readStoredPlan } from "../../results/stored-document.ts";
import { notSimulated } from "../../simulation/servers/server-faults.ts";
import { describeSize, estimateRun, MINUTE_MS, type SizedRun, shortenRun } from "./fit-run.ts";
import { listWatchedLockFiles } from "./watched-files.ts";

/** How a pull request tests a subject. All commands are lines for a shell, without `harness`. */
export interface PullRequestTest {
  /** The command for each pull request, with a fixed seed. */
  gate: string;
  /** The command whose reports are compared between base and head. Absent: that of the gate. */
  compared?: string | undefined;
  /** About how long either command takes. Absent: minutes. */
  gateMs?: number;
  /** How it differs from the copied run, if it is shorter. */
  sizeNote?: string | undefined;
}

/** Something that the workflow tests. */
export interface Subject extends PullRequestTest {
  /** It names the folder of its reports. */
  id: string;
  /** `the lock` */
  name: string;
  /** How the copied run ended. */
  status: Result["status"];
  /** What to use if Holdfast rejects the test for pull requests, in order. The last one is the copied run's own. */
  fallbacks?: PullRequestTest[];
  /** The server of the copied run. */
  redis?: Result["environment"]["redis"];
  /** True if its reports have no measurements, so that a comparison could only repeat the gate's verdict. */
  hasNoMeasurements?: boolean;
  /** The git pathspecs whose changes need a comparison. Absent: any file but documentation. */
  watched?: string[] | undefined;
  nightly: { name: string; command: string; estimateMs?: number }[];
  /** What follows all options: `-- node server.js`. */
  program: string;
  /** The languages of its locks, other than JavaScript. */
  languages?: BridgedLanguage["name"][];
  /** What the user should know about it. */
  notes?: string[];
}

const NAMES = { lock: "the lock", explore: "the lock under faults", converge: "the replicas" } as const;

const SPEED_NOT_COMPARED =
  "The workflow cannot detect a slower lock, because explore does not measure speed. To add that, run harness lock with the same lock, and then harness init --ci --force.";

/**
 * The latest run of each command. One of a shipped lock or data type was only a first try, unless there is no other.
 */
export async function findSubjects(cwd: string): Promise<Subject[]> {
  const out = resolve(cwd, commonOptions.out.read(undefined));
  const runs = Object.entries(NAMES).flatMap(([id, name]) => {
    const folder = findNewestRun(out, (kind) => kind === id);
    const result = folder === undefined ? undefined : readResult(folder);
    // The result of a replay names a file of this machine in place of options.
    return result?.replay.startsWith(`npx harness ${id} `) ? [{ id, name, folder: folder!, result }] : [];
  });
  const app = await describeService(cwd);
  const own = runs.filter(
    ({ result: { config } }) =>
      /\.[cm]?[jt]s\b/.test(`${config.lock ?? config.crdt}`) || listLanguages(config).length > 0,
  );
  const copied = (app || own.length > 0 ? own : runs).map((run) => ({ ...run, full: readCopiedRun(run.result, cwd) }));
  const longRuns = copied.filter(({ full }) => full.estimateMs > LONGEST_GATE_MS).length;
  const subjects = copied.map((run) => describeRun(run, NIGHT_MS / Math.max(1, longRuns), cwd));
  const search = subjects.find(({ id }) => id === "explore");
  if (search && !subjects.some(({ id }) => id === "lock")) search.notes = [SPEED_NOT_COMPARED];
  return [...(app ? [app] : []), ...subjects];
}

const listLanguages = ({ lock }: Result["config"]): BridgedLanguage["name"][] =>
  BRIDGED_LANGUAGES.filter(({ ending }) => new RegExp(`\\${ending}($|[,(#])`).test(`${lock}`)).map(({ name }) => name);

/** One word of a line for a shell. */
const WORD = /(?:'[^']*'|"(?:[^"\\]|\\.)*"|\\.|[^\s'"\\])+/gs;

/** The names of the variables that a line for a shell reads. In a command of Holdfast, they stand for secrets. */
export const listVariables = (line: string): string[] =>
  [...line.matchAll(/'[^']*'|\\.|"((?:[^"\\]|\\.)*)"/gs)].flatMap(([, quoted = ""]) =>
    [...quoted.matchAll(/\\.|\$\{?(\w+)/gs)].flatMap(([, name]) => name ?? []),
  );

function withoutOptions(words: readonly string[], keys: readonly string[]): string[] {
  const isDropped = (word: string | undefined) => keys.some((key) => word === `--${flagName(key)}`);
  return words.filter((word, at) => !isDropped(word) && !isDropped(words[at - 1]));
}

/** A pull request repeats a run that takes up to this long. A longer one gets a short form. */
const LONGEST_GATE_MS = 10 * MINUTE_MS;
/** The time for the short form. It gets the second if its faults or its load do not fit into the first. */
const SHORT_FORMS_MS = [3 * MINUTE_MS, 20 * MINUTE_MS];
/** The time for all nightly runs together. GitHub ends a job after six hours, and its runners may be slower. */
const NIGHT_MS = 270 * MINUTE_MS;

/** The base is in another folder, and a runner has neither the servers nor the programs of this machine. */
function readCopiedRun(result: Result, cwd: string): SizedRun {
  const given = result.replay.replaceAll(`${cwd}/`, "./").match(WORD)!.slice(2);
  const words = withoutOptions(given, [...realRunOnlyOptions, "shard"]).filter(
    (word) => word !== "--allow-faults-on-external" && word !== "--allow-saturation",
  );
  return estimateRun(words, result);
}

interface CopiedRun {
  id: string;
  name: string;
  folder: string;
  result: Result;
  full: SizedRun;
}

function describeRun({ id, name, folder, result, full }: CopiedRun, nightMs: number, cwd: string): Subject {
  const { canSimulate, notes } = planSimulation(result, folder);
  const shortForms = full.estimateMs > LONGEST_GATE_MS ? SHORT_FORMS_MS.map((ms) => shortenRun(full, ms)) : [];
  const [preferred, ...fallbacks] = [...new Set([...shortForms, full])].flatMap((run): PullRequestTest[] => {
    const gate = run.words.join(" ");
    const sizeNote = run === full ? undefined : `Pull requests test ${name} with ${describeSize(run)}.`;
    const real = { gate, compared: undefined, gateMs: run.estimateMs, sizeNote };
    if (!canSimulate || result.kind !== "lock") return [real];
    // Real runs also see processor time. Their references make them comparable, but only at a steady load.
    return [{ ...real, gate: `${gate} --virtual`, compared: hasSteadyLoad(result) ? gate : undefined }, real];
  });
  const night = shortenRun(full, nightMs);
  if (night !== full)
    notes.push(`GitHub ends a job after six hours, so the nightly job tests ${name} with ${describeSize(night)}.`);
  const command = withoutOptions(night.words, ["seed"]).join(" ");
  return {
    id,
    name,
    status: result.status,
    ...preferred!,
    fallbacks,
    redis: result.environment.redis,
    nightly: [{ name: `A new seed for ${name}`, command, estimateMs: night.estimateMs }],
    program: "",
    languages: listLanguages(result.config),
    watched: listWatchedLockFiles(result.config, cwd),
    notes,
  };
}

/** Whether the gate can repeat a real run of a lock in virtual time, where a busy runner changes nothing. */
function planSimulation(result: Result, folder: string): { canSimulate: boolean; notes: string[] } {
  if (result.kind !== "lock" || result.simulated) return { canSimulate: false, notes: [] };
  const plan = readStoredPlan(join(folder, PLAN_FILE), "lock", parseLockPlan);
  const obstacle = notSimulated(plan.topology === "external" ? { ...plan, topology: "single" } : plan);
  // A limit is about what the user measured, which was real time.
  const hasLimits = [result.config.assert ?? []].flat().length > 0;
  if (obstacle === undefined && wasSimulated(plan, result)) return { canSimulate: !hasLimits, notes: [] };
  const why = obstacle ? `${obstacle} cannot be simulated.` : "The lock has not run in virtual time.";
  const note = `${why} The generated workflow therefore detects only large slowdowns. To detect smaller ones, add harness compare --run.`;
  return { canSimulate: false, notes: hasSteadyLoad(result) ? [] : [note] };
}

/** Only a completed search shows that a user's lock works in virtual time. */
const wasSimulated = ({ arms }: LockPlan, { explored = [] }: LockResult): boolean =>
  arms.every(
    ({ name, role, lock }) => role === "control" || isBuiltInWorkload(lock) || explored.some(({ arm }) => arm === name),
  );

/** The options of `harness app` that the workflow does not copy. They name things of this machine, or size one run. */
const NOT_COPIED = ["seed", "time", "schedules", "cores", "shard", "redis", "listen", "redisBin", "showOutput", "bail"];
/** The options that narrow a run to some faults. The nightly job omits them, so that it injects the others, too. */
const NARROWING = ["faults", "onlyFaults", "duration"];

/** The latest run of `harness app`. Undefined: there is none, or its plan is too old to have the options. */
async function describeService(cwd: string): Promise<Subject | undefined> {
  const path = findLatestAppPlan(cwd);
  const plan = path === undefined ? undefined : readAppPlan(path);
  if (!plan?.given) return undefined;
  const { options, command } = plan.given;
  // A stored plan may hold a secret that its run did not recognize.
  for (const [key, texts] of Object.entries(options)) registerArgumentSecrets(texts, key);
  registerArgumentSecrets(command);
  const quote = (words: readonly string[]) => shellCommand(words.map((word) => word.replaceAll(`${cwd}/`, "./")));
  const app = (isVirtual: boolean, omitted: readonly string[], ...more: string[]) => {
    const flags = Object.entries(appOptionTable)
      .filter(([key]) => key !== "virtual" && !NOT_COPIED.includes(key) && !omitted.includes(key))
      .flatMap(([key, option]) =>
        (options[key] ?? []).flatMap((text) =>
          option.boolean ? `--${text === "false" ? "no-" : ""}${flagName(key)}` : [`--${flagName(key)}`, text],
        ),
      );
    return ["app", isVirtual && "--virtual", ...more, quote(flags)].filter(Boolean).join(" ");
  };
  const makeNightlyStep = (isVirtual: boolean, isSearch: boolean) => ({
    name: isSearch ? "A long search with a new seed" : "The service on real processes, with a new seed",
    command: app(isVirtual, NARROWING, ...(isSearch ? ["--time 20m"] : [])),
    estimateMs: 20 * MINUTE_MS,
  });

  const { isVirtual, work } = chooseAppRunMode(options);
  // Jobs whose effects the user has described can run in both kinds of time. Other tests may use what no simulation
  // has.
  const hasTwin = work === "jobs" && (plan.effects !== undefined || plan.http === true);
  const result = existsSync(join(dirname(path!), RESULT_FILE)) ? readResult(dirname(path!)) : undefined;
  const schedules = isVirtual && work === "jobs" && !options.onlyFaults ? sizeGate(result) : undefined;
  const narrowing = ["faults", "onlyFaults"].filter((key) => options[key] !== undefined);
  return {
    id: "app",
    name: isVirtual ? "the service in virtual time" : "the service",
    status: result?.status ?? "interrupted",
    redis: result?.environment.redis,
    hasNoMeasurements: plan.workerFaults !== undefined,
    gate: app(isVirtual, [], "--seed 1", ...(schedules === undefined ? [] : [`--schedules ${schedules}`])),
    nightly: [
      makeNightlyStep(isVirtual, isVirtual || work === "actions"),
      ...(hasTwin ? [makeNightlyStep(!isVirtual, !isVirtual)] : []),
    ],
    program: command.length > 0 ? `-- ${quote(command)}` : "",
    notes: narrowing.map(
      (key) =>
        `The copied run had --${flagName(key)} ${options[key]!.join(",")}, so only the nightly job injects all default faults.`,
    ),
  };
}

const LEAST_SCHEDULES = 400;

/**
 * Twice each fault at each kind of command, so that restarts, bursts and new commands have room.
 * Undefined: the run does not tell. Without a count, a search makes its whole first pass, or is UNKNOWN.
 */
function sizeGate(result: Result | undefined): number | undefined {
  if (result?.kind !== "simulation" || !result.covered) return undefined;
  const { variants, kinds } = result.covered;
  return Math.max(LEAST_SCHEDULES, 100 * Math.ceil((2 * variants * kinds) / 100));
}
