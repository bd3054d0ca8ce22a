import { randomUUID } from "node:crypto";
import { defineLock, type LockModule } from "../../contracts/lock-adapter.ts";
import { didYouMean } from "../../core/config/nearest.ts";
import { messageOf } from "../../core/errors.ts";
import { DEFAULT, type Reference, readSteps, type StepSyntax } from "./call-syntax.ts";

// `--call` is JavaScript. Its names are exports of the module, or placeholders for which each job has a value.

const PLACEHOLDERS = ["name", "ttlMs", "ttlSeconds", "work", "token"] as const;
/** What a call may use of JavaScript, unless the module has an export of that name. */
const GLOBALS: Exports = { Math, Date, JSON, Number, String, Boolean, Object, Array, Promise, Error, AbortSignal };
const CONSTANTS = ["undefined", "Infinity", "NaN"];
const EXAMPLES = "'withLock(name, ttlMs, work)', or 'token = acquire(name, ttlMs); release(name, token)'";

type Exports = Record<string, unknown>;
type Placeholders = Record<(typeof PLACEHOLDERS)[number], unknown>;
/** The three sources of names stay apart, because one object of them for each job would take a tenth of a cycle of `--rate max`. */
type Step = (exports: Exports, placeholders: Placeholders, resultOfAcquire?: unknown) => unknown;

interface Call {
  acquire: Step;
  /** Absent: `acquire` takes the work, and releases the lock itself. */
  release?: Step | undefined;
  takesTtl: boolean;
  /** What it needs of the module: `locks.withLock`. */
  references: Reference[];
}

/** The call among the options of a lock. An adapter may have an option of its own with this name. */
export const callIn = ({ call }: Readonly<Record<string, unknown>>): string | undefined =>
  typeof call === "string" && call.includes("(") ? call : undefined;

/** @throws Error that says what is wrong, and what to write */
export function parseCall(text: string): Call {
  const refuse = (problem: string): never => {
    throw new Error(`${problem}. Write it like ${EXAMPLES}`);
  };
  let steps: StepSyntax[] = [];
  try {
    steps = readSteps(text);
  } catch (error) {
    refuse(`it is not valid JavaScript (${messageOf(error)})`);
  }
  if (steps.length > 2) refuse("it has more than two statements");
  if (steps.length === 0 || !steps.every(({ code }) => code.includes("("))) refuse("it lacks the arguments");
  const { result } = steps[0]!;
  const [inAcquire = [], inRelease = []] = steps.map(({ references }) =>
    references.filter(({ path }) => !CONSTANTS.includes(path[0]!)),
  );
  const variables = [...new Set([...inAcquire, ...inRelease].map(({ path }) => path[0]!))];
  const [acquireStep, release] = steps.map(({ code }, step) =>
    compile(code, variables, step === 0 ? undefined : result),
  );
  const acquireUses = (variable: string) => inAcquire.some(({ path }) => path[0] === variable);
  if (!acquireUses("name")) refuse("it does not pass `name`, the placeholder for the lock's name");
  if (!release && !acquireUses("work"))
    refuse("it needs either the `work` callback or a second statement that releases the lock");
  if (release && variables.includes("work"))
    refuse("it must have either the `work` callback or a second statement that releases the lock, not both");
  if (variables.includes("token") && result !== "token" && !acquireUses("token"))
    refuse("it uses `token`, but the first statement neither passes nor assigns `token`");
  const given: readonly unknown[] = [...PLACEHOLDERS, result];
  return {
    acquire: acquireStep!,
    release,
    takesTtl: acquireUses("ttlMs") || acquireUses("ttlSeconds"),
    references: [
      ...inAcquire.filter(({ path }) => !(PLACEHOLDERS as readonly unknown[]).includes(path[0])),
      ...inRelease.filter(({ path }) => !given.includes(path[0])),
    ],
  };
}

/** @param result the variable that has the result of the step before. It hides a placeholder, which hides an export */
function compile(code: string, variables: readonly string[], result: string | undefined): Step {
  const others = variables.filter((name) => name !== result);
  const placeholders = others.filter((name) => (PLACEHOLDERS as readonly string[]).includes(name));
  const exports = others
    .filter((name) => !placeholders.includes(name))
    .map((name) => (name === "default" ? `default: ${DEFAULT}` : name));
  const parameters = `{ ${exports.join(", ")} }, { ${placeholders.join(", ")} }, ${result ?? ""}`;
  // An async function adds a promise and two turns to each call.
  return new Function(`return ${/\bawait\b/.test(code) ? "async " : ""}(${parameters}) => (${code})`)() as Step;
}

/** The exports that a call needs. A method of the default export keeps its `this`. @throws Error if one is missing */
function findExports({ references }: Call, module: Exports, file: string): Exports {
  const inner = Object(module.default) as Exports;
  const found: Exports = {};
  for (const { path, isCalled } of references) {
    const [name = "", ...members] = path;
    const value = module[name] ?? inner[name] ?? GLOBALS[name];
    if (value === undefined) {
      const known = [...Object.keys(module), ...PLACEHOLDERS];
      throw new Error(
        `\`${name}\` is neither an export of ${file} (${Object.keys(module).join(", ") || "it has none"}) ` +
          `nor one of ${PLACEHOLDERS.join(", ")}.${didYouMean(name, known)}`.replace(/\.$/, ""),
      );
    }
    const target = members.reduce<unknown>((owner, member) => (owner as Exports | undefined)?.[member], value);
    if (isCalled && typeof target !== "function")
      throw new Error(
        `\`${path.join(".")}\` in ${file} is not a function. Call a function or a method that the file exports`,
      );
    const isMethod = members.length === 0 && typeof value === "function" && value === inner[name];
    found[name] = isMethod ? value.bind(inner) : value;
  }
  return found;
}

/** An acquire says no with a falsy value, or with an object such as `{ acquired: false }`. */
function isGrant(result: unknown): boolean {
  if (typeof result !== "object" || result === null) return Boolean(result);
  const flags = ["acquired", "granted", "locked", "ok", "success"];
  return !flags.some((flag) => (result as Exports)[flag] === false);
}

/** Makes the adapter that a call describes. @throws Error if the call is wrong, or does not fit the module */
export function adaptByCall(module: Exports, text: string, file: string): LockModule {
  const call = parseCall(text);
  const exported = findExports(call, module, file);
  const plain = defineByCall(call, exported, "none");
  const renewing = defineByCall(call, exported, "auto");
  return {
    ...plain,
    createLock: (context) => (context.options?.renews === true ? renewing : plain).createLock(context),
  };
}

function defineByCall(call: Call, exported: Exports, renewal: "auto" | "none"): LockModule {
  return defineLock({
    // The module has one address, and knows nothing of the other servers of a run.
    capabilities: { renewal, sentinel: false, cluster: false },
    using({ keyPrefix }) {
      async function run(name: string, work: (signal?: AbortSignal) => Promise<void>, ttlMs: number): Promise<unknown> {
        const values: Placeholders = {
          name: keyPrefix + name,
          ttlMs,
          ttlSeconds: Math.ceil(ttlMs / 1_000),
          token: randomUUID(),
          // Some locks hand their work a token or a handle.
          work: (given?: unknown) => work(given instanceof AbortSignal ? given : undefined),
        };
        const result = await call.acquire(exported, values);
        if (!call.release || !isGrant(result)) return result;
        try {
          return await work();
        } finally {
          await call.release(exported, values, result);
        }
      }
      // The number of parameters says whether the lock promises the TTL.
      return { run: call.takesTtl ? run : (name, work, ...[ttlMs]) => run(name, work, ttlMs) };
    },
  });
}
