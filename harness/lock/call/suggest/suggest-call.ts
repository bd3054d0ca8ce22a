// Finds a value for `--call` by trying guesses until one acquires and releases a key.
import { ACQUIRE_SUCCESS_FIELDS } from "../call.ts";
import { readSource } from "../imports.ts";
import { type ModuleExports, projectImporterFor } from "../project.ts";
import {
  type ArgumentGuessContext,
  flattenParameters,
  guessArguments,
  guessParameterRole,
  SOME_TEXT,
} from "./arguments.ts";
import { type CandidateLockObject, listCandidateLockObjects, listObjectMembers } from "./owners.ts";
import { type FunctionParameter, isClass, parameterNamed, readFunctionParameters } from "./parameters.ts";

/** The result of running a candidate `--call` once, without contention or faults. */
export interface CallAttemptResult {
  /** Why the call held no key with the right name and TTL during the work. Undefined on success. */
  problem?: string | undefined;
  isReleased?: boolean;
  /** True if the call works with a long TTL, but not with the short ones that the tests pass. */
  rejectsShortTtl?: boolean;
  /** True if the lock stored the filler `SOME_TEXT` as its key's value. That argument is then the owner token. */
  storesFiller?: boolean;
  /** A value captured from the tried expression through its `$inspect` helper, such as what acquire returned. */
  inspected?: unknown;
}

export type LockCallTester = (call: string) => Promise<CallAttemptResult>;

export interface SuggestedCallExpression {
  call: string;
  /** Calls of the module's other lock functions that have worked, too. */
  others?: string[];
  /** Why the likeliest guess failed. Present only if no guess worked. */
  problem?: string;
}

const ROUTINE =
  /(?<!b)lock|mutex|lease|exclusiv|synchroni[sz]|critical|guard|acquire|leader|^runOnce|^(using|use|with|wrap|run|exec|execute|default)$/i;
const ACQUIRE =
  /ac?quire|obtain|^(try|get|take|set|add|create|claim|wait|request|attempt|hold)\w*(lock|lease|mutex)(?!ing|er)|^lock|^(default|take|(try)?claim|(redis|distributed)lock)$/i;
const RELEASE = /release|unlock|dispose|^free$|^(free|remove|del|clear|drop)\w*(lock|lease|mutex)/i;
const OTHER_JOB =
  /(^r|R)ead(?!y)|[sS]hared|[fF]orce|All(?![a-z])|Many|Multi|[eE]xtend|[rR]enew|[kK]eepAlive|[hH]eartbeat|^get\w*(TTL|Ttl|Info|Status|Owner|Key|Name)$|_$/;

/** A placeholder in suggested code, which the user must replace because no release function was found. */
const UNKNOWN_RELEASE = "Promise.resolve(/* release it here */)";
const NO_RELEASE =
  "the module has no function that releases the lock. A key that is meant to stay until it expires always fails the `release` check";

interface Method {
  name: string;
  /** The method's qualified name, such as `locks.acquire`. */
  path: string;
  /** Identifies the function, even if several objects expose it. */
  id: string;
  parameters: FunctionParameter[] | undefined;
}

/** Once one `--call` guess has worked, the search stops after this many further failures. */
const MAX_LATER_FAILURES = 40;

const takesName = (call: string): boolean => /\bname\b/.test(call);

/** Finds a working `--call` for a module. Undefined if no export looks like a lock. */
export async function suggestLockCall(
  module: ModuleExports,
  file: string,
  tryCall: LockCallTester,
): Promise<SuggestedCallExpression | undefined> {
  const evaluate = async (statements: readonly string[], variable: string) =>
    (await tryCall([...statements, `$inspect(${variable}, work)`].join("; "))).inspected;
  let likeliest: SuggestedCallExpression | undefined;
  let unreleased: SuggestedCallExpression | undefined;
  const working = new Map<string, string>();
  let failuresLeft = MAX_LATER_FAILURES;
  const isSettled = ({ id }: Method): boolean => working.has(id) || failuresLeft <= 0;
  for await (const owner of listCandidateLockObjects({ file, module, project: projectImporterFor(file), evaluate })) {
    for await (const [method, ...statements] of guessStatements(owner, readSource(file), tryCall, isSettled)) {
      if (isSettled(method)) continue;
      const { call, problem, isReleased } = await tryWithUsableTtl([...owner.setup, ...statements].join("; "), tryCall);
      if (problem === undefined && isReleased) working.set(method.id, call);
      else if (working.size > 0) failuresLeft -= 1;
      else if (!takesName(call)) continue;
      else if (problem === undefined)
        unreleased ??= { call, problem: call.endsWith(UNKNOWN_RELEASE) ? NO_RELEASE : "it did not release its key" };
      else likeliest ??= { call, problem };
    }
    if (failuresLeft <= 0) break;
  }
  const [call, ...others] = [...working.values()].sort((a, b) => Number(takesName(b)) - Number(takesName(a)));
  if (call === undefined) return unreleased ?? likeliest;
  return others.length > 0 ? { call, others } : { call };
}

/** The constant TTLs for a lock that has a minimum. Shorter ones make the tests faster. */
const CONSTANT_TTLS_S = [5, 10, 30, 60];

/**
 * Tries a call. If the lock rejects the tests' short TTLs, replaces the TTL placeholder with the first constant that
 * works.
 */
async function tryWithUsableTtl(call: string, tryCall: LockCallTester): Promise<CallAttemptResult & { call: string }> {
  const result = await tryCall(call);
  if (!result.rejectsShortTtl) return { ...result, call };
  for (const ttlS of CONSTANT_TTLS_S) {
    const constant = withConstantTtl(call, ttlS);
    const retried = await tryCall(constant);
    if (retried.problem === undefined) return { ...retried, call: constant };
  }
  return { call, problem: "it rejected a TTL of about one second" };
}

const withConstantTtl = (call: string, ttlS: number): string =>
  call.replace(/(?<!\.)\bttl(Ms|Seconds)\b(?!:)/g, (placeholder, unit: string, index: number) => {
    const value = unit === "Ms" ? 1_000 * ttlS : ttlS;
    const before = call.slice(0, index);
    const isShorthandProperty = before.split("{").length > before.split("}").length && !before.endsWith(": ");
    return isShorthandProperty ? `${placeholder}: ${value}` : String(value);
  });

/** Yields a function that may acquire the lock, with the statements that use it. */
async function* guessStatements(
  owner: CandidateLockObject,
  source: string,
  tryCall: LockCallTester,
  isSettled: (method: Method) => boolean,
): AsyncGenerator<[Method, ...string[]]> {
  const methods = listObjectMembers(owner.value)
    .filter(([name, value]) => typeof value === "function" && !isClass(value) && !OTHER_JOB.test(name))
    .filter(([name]) => !new RegExp(String.raw`\b(private|protected) (static )?(async )?${name}\b`).test(source))
    .map(
      ([name, value]): Method => ({
        name,
        path: owner.prefix + name,
        id: String(value),
        parameters: readFunctionParameters(value),
      }),
    )
    // Prefer short names: a general lock function usually has a shorter name than its wrappers for specific resources.
    .sort((a, b) => Number(takes(b, "time")) - Number(takes(a, "time")) || a.name.length - b.name.length);
  const callsOf = (
    { path, parameters }: Method,
    usual: string[],
    { offers, ...more }: Omit<ArgumentGuessContext, "source">,
  ) =>
    (parameters ? [parameters] : usual.map((names) => names.split(" ").map(parameterNamed)))
      .flatMap((list) =>
        guessArguments(list, { source, offers: owner.hasName ? offers : ["name", ...offers], ...more }),
      )
      .map((args) => `${path}(${args})`);

  const releases = methods.filter(({ name }) => RELEASE.test(name) && !/run_?lock/i.test(name));
  const others = methods.filter((method) => !releases.includes(method));
  const isRoutine = (method: Method) =>
    method.parameters ? takes(method, "work") : /with|run|using|exec/i.test(method.name);
  for (const method of others.filter(
    (one) => ROUTINE.test(one.name) && isRoutine(one) && !hasNodeCallback(one, source),
  )) {
    const usual = ["key fn", "key ttl fn", "fn key"];
    for (const call of callsOf(method, usual, { offers: ["work", "ttl"], tokens: ["token"] })) yield [method, call];
  }
  for (const method of others.filter((one) => ACQUIRE.test(one.name) && !callsWork(one))) {
    for (const guess of callsOf(method, ["key", "key ttl"], { offers: ["ttl"], tokens: ["token"] })) {
      if (isSettled(method)) break;
      const { problem, inspected, storesFiller } = await tryCall(
        [...owner.setup, `lock = ${guess}`, "$inspect(lock, work)"].join("; "),
      );
      // With one constant for all owners, a correct lock would fail the ownership check.
      const call = storesFiller && guess.split(SOME_TEXT).length === 2 ? guess.replace(SOME_TEXT, "token") : guess;
      const acquire = problem === undefined ? call + toGrant(inspected) : call;
      const tokens = [...(/\btoken\b/.test(call) ? ["token"] : []), ...listTokens(inspected)];
      const grantFields = typeof inspected === "object" ? Object.keys(inspected ?? {}) : [];
      const ways = [
        ...(typeof inspected === "function" ? ["lock()"] : []),
        ...releases.flatMap((release) => callsOf(release, ["key token", "key"], { offers: [], tokens, grantFields })),
        ...listObjectMembers(inspected).flatMap(([name]) =>
          RELEASE.test(name) && !OTHER_JOB.test(name) ? [`lock.${name}()`] : [],
        ),
        ...(Symbol.asyncDispose in Object(inspected) ? ["lock[Symbol.asyncDispose]()"] : []),
      ];
      if (ways.length === 0) ways.push(UNKNOWN_RELEASE);
      for (const release of problem === undefined ? ways : ways.slice(0, 1))
        yield [method, /(?<!\.)\block\b/.test(release) ? `lock = ${acquire}` : acquire, release];
    }
  }
}

const takes = ({ parameters = [] }: Method, meaning: ReturnType<typeof guessParameterRole>): boolean =>
  flattenParameters(parameters).some((parameter) => guessParameterRole(parameter) === meaning);

const callsWork = ({ parameters = [] }: Method): boolean =>
  flattenParameters(parameters).some((parameter) => parameter.isCalled && guessParameterRole(parameter) === "work");

/**
 * True if the method's last parameter is a Node-style `(error, result)` callback, and not the work to run under the
 * lock.
 */
const hasNodeCallback = ({ parameters }: Method, source: string): boolean =>
  new RegExp(String.raw`\b${parameters?.at(-1)?.name || "callback"}\((err|null,)`).test(source) &&
  parameters !== undefined;

const accessorOf = (field: string): string => (/^\d/.test(field) ? `[${field}]` : `.${field}`);

/** Lists expressions that may extract the owner token from an acquire's result. */
function listTokens(result: unknown): string[] {
  const fields = typeof result === "object" ? Object.entries(result ?? {}) : [];
  return [
    "lock",
    ...fields.filter(([, value]) => value && value !== true).map(([field]) => `lock${accessorOf(field)}`),
  ];
}

/**
 * Generates a `.then(...)` suffix that makes a refused acquire's result falsy. `result` is a sample from a successful
 * acquire.
 */
function toGrant(result: unknown): string {
  const isYes = (value: unknown) =>
    typeof value === "string" && value !== "OK" && ACQUIRE_SUCCESS_FIELDS.includes(value.toLowerCase());
  if (result === undefined) return ".then(() => true)";
  if (isYes(result)) return `.then((result) => result === "${result}")`;
  // For a result such as `{ ok: true, data: false }`, read success from the payload, because `ok` only says that Redis
  // answered.
  const payload = ["data", "value"].find((field) => Object(result).ok === true && Object(result)[field]);
  if (payload) return `.then((result) => result.${payload} && result)`;
  if (typeof result !== "object" || ACQUIRE_SUCCESS_FIELDS.some((flag) => Object(result)[flag] === true)) return "";
  const [field, value] = Object.entries(result ?? {}).find(([, one]) => one === true || isYes(one)) ?? [];
  return field === undefined
    ? ""
    : `.then((result) => result?.${accessorOf(field).replace(".", "")} === ${JSON.stringify(value)} && result)`;
}
