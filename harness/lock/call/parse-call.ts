// `--call` is JavaScript. Its first statements may set up a worker, and the others run for each job.
import { messageOf } from "../../core/errors.ts";
import {
  DEFAULT_EXPORT_ALIAS,
  hoistConstructorCalls,
  type ParsedCallStatement,
  parseCallStatements,
  type VariableReference,
} from "./call-syntax.ts";
import type { ModuleExports } from "./project.ts";

/** The variables in `--call` that get a new value for each job. */
export const CALL_OPTION_PLACEHOLDERS: readonly string[] = ["name", "ttlMs", "ttlSeconds", "work", "token"];
const CONSTANTS = ["undefined", "Infinity", "NaN"];
const EXAMPLES = "'withLock(name, ttlMs, work)', or 'token = acquire(name, ttlMs); release(name, token)'";

interface Step {
  /**
   * Evaluates the statement. Worker and job variables are passed separately, because merging them would cost a tenth of
   * a `--rate max` cycle.
   */
  run(ofWorker: ModuleExports, ofJob: ModuleExports): unknown;
  /** The variable to which the statement assigns its value, or an empty string. */
  result: string;
}

export interface CompiledCallOption {
  /** The statements that run once in each worker. */
  setup: Step[];
  /** The statements that run before each acquire, such as `lock = new Lock(name)`. */
  preparation: Step[];
  acquire: Step;
  /** The release statement. Undefined if `acquire` takes the work callback and releases the lock itself. */
  release: Step | undefined;
  /** True if `--call` passes a lock name. Otherwise every job locks the same key. */
  takesName: boolean;
  takesTtl: boolean;
  /** True if a statement reads the `token` that Holdfast supplies, and not one that an earlier statement assigned. */
  takesToken: boolean;
  /** The expression's free variables, such as `locks.withLock` and `redis`. */
  references: VariableReference[];
}

const calls = new Map<string, CompiledCallOption>();

/**
 * Compiles a `--call` expression into setup, acquire and release functions.
 * @throws Error that explains the mistake and shows a valid expression
 */
export const parseCallOption = (text: string): CompiledCallOption =>
  calls.getOrInsertComputed(text, () => compileCall(text));

function refuse(problem: string): never {
  throw new Error(`${problem}. Write it like ${EXAMPLES}`);
}

const uses = (steps: readonly ParsedCallStatement[], ...variables: string[]): boolean =>
  steps.some(({ references }) => references.some(({ path }) => variables.includes(path[0]!)));

/** @throws Error if the text is not JavaScript, or does not both acquire and release a lock */
function readValidSteps(text: string): ParsedCallStatement[] {
  let steps: ParsedCallStatement[];
  try {
    steps = parseCallStatements(text);
  } catch (error) {
    refuse(`it is not valid JavaScript (${messageOf(error)})`);
  }
  if (!steps.at(-1)?.code.includes("(")) refuse("it lacks the arguments");
  const earlier = steps.slice(0, -1);
  if (uses(earlier, "work"))
    refuse("it must have either the `work` callback or a second statement that releases the lock, not both");
  if (uses(steps, "work")) return steps;
  if (earlier.length === 0 || uses(earlier, "name") !== uses(steps, "name"))
    refuse("it needs either the `work` callback or a second statement that releases the lock");
  if (uses(steps, "token") && !uses(earlier, "token") && !earlier.some(({ result }) => result === "token"))
    refuse("it uses `token`, but the first statement neither passes nor assigns `token`");
  return steps;
}

function compileCall(text: string): CompiledCallOption {
  const steps = readValidSteps(text);
  const acquireAt = steps.length - (uses(steps, "work") ? 1 : 2);
  const firstOfJob = steps.findIndex(
    (step, at) =>
      at === acquireAt || uses([step], ...CALL_OPTION_PLACEHOLDERS) || CALL_OPTION_PLACEHOLDERS.includes(step.result!),
  );
  const jobSteps = steps.slice(firstOfJob);
  const varying = [...CALL_OPTION_PLACEHOLDERS, ...jobSteps.map(({ result }) => result)];
  const { instances, rest } = hoistConstructorCalls(jobSteps, (variable) => !varying.includes(variable));

  const ofWorker = new Set<string>();
  const ofJob = new Set(CALL_OPTION_PLACEHOLDERS);
  const references: VariableReference[] = [];
  function compile({ code, result = "", references: all }: ParsedCallStatement, scope: Set<string>): Step {
    const used = all.filter(({ path }) => !CONSTANTS.includes(path[0]!));
    references.push(...used.filter(({ path }) => !ofJob.has(path[0]!) && !ofWorker.has(path[0]!)));
    const run = toFunction(code, [...new Set(used.map(({ path }) => path[0]!))], ofJob);
    scope.add(result);
    return { run, result };
  }
  const setup = [...steps.slice(0, firstOfJob), ...instances].map((step) => compile(step, ofWorker));
  const preparation = rest.map((step) => compile(step, ofJob));
  const release = uses(steps, "work") ? undefined : preparation.pop();
  const acquire = preparation.pop()!;
  const takesTtl = uses(release ? steps.slice(0, -1) : steps, "ttlMs", "ttlSeconds");
  const takesToken = uses(release && acquire.result === "token" ? steps.slice(0, -1) : steps, "token");
  return { setup, preparation, acquire, release, takesName: uses(steps, "name"), takesTtl, takesToken, references };
}

/**
 * Compiles one `--call` statement into a function of the worker's and the job's variables.
 * @param ofJob the names of the per-job variables, which shadow per-worker variables
 */
function toFunction(code: string, variables: readonly string[], ofJob: ReadonlySet<string>): Step["run"] {
  const fromWorker = variables
    .filter((name) => !ofJob.has(name))
    .map((name) => (name === "default" ? `default: ${DEFAULT_EXPORT_ALIAS}` : name));
  const parameters = `{ ${fromWorker.join(", ")} }, { ${variables.filter((name) => ofJob.has(name)).join(", ")} }`;
  // Use `async` only where needed, because it adds a promise and two microtask turns to each call.
  return new Function(`return ${/\bawait\b/.test(code) ? "async " : ""}(${parameters}) => (${code})`)() as Step["run"];
}
