import { redactSecrets } from "./secrets.ts";

/**
 * An error that ends the command with a known exit code. The message says what happened, with which value, and what to
 * do next. It is printed without a stack.
 */
export class HarnessError extends Error {
  readonly code: string;
  readonly exitCode: number;

  constructor(message: string, { code, exitCode, cause }: { code: string; exitCode: number; cause?: unknown }) {
    super(message, cause === undefined ? undefined : { cause });
    this.name = new.target.name;
    this.code = code;
    this.exitCode = exitCode;
  }
}

/**
 * An option or the configuration is wrong, and nothing was started. Or the user's code cannot be tested. Exit code 64.
 */
export class UsageError extends HarnessError {
  constructor(message: string, { code = "USAGE", cause }: { code?: string; cause?: unknown } = {}) {
    super(message, { code, exitCode: 64, cause });
  }
}

/** Creates the usage error for an invalid combination of options. */
export const invalidOptionsError = (message: string) => new UsageError(message, { code: "IMPOSSIBLE" });

/** Something is missing, such as Redis, a port or a package. The message says how to get it. Exit code 69. */
export class UnavailableError extends HarnessError {
  constructor(message: string, { code = "UNAVAILABLE", cause }: { code?: string; cause?: unknown } = {}) {
    super(message, { code, exitCode: 69, cause });
  }
}

/** The message of anything that was thrown, without secrets. For an error of a schema, it is one sentence. */
export function messageOf(thrown: unknown): string {
  return redactSecrets(textOf(thrown));
}

function textOf(thrown: unknown): string {
  if (hasIssues(thrown)) return describeSchemaIssues(thrown);
  if (thrown instanceof Error) return thrown.message || thrown.name;
  return typeof thrown === "string" ? thrown : (JSON.stringify(thrown) ?? String(thrown));
}

/** The errors that zod found in a value. */
interface SchemaIssues {
  readonly issues: readonly { readonly path: readonly PropertyKey[]; readonly message: string }[];
}

export function describeSchemaIssues({ issues }: SchemaIssues): string {
  const [first] = issues;
  if (first === undefined) return "it does not fit";
  const place = first.path.map(String).join(".");
  const wanted = first.message
    .replace(/^Invalid (input|option): /, "")
    .replace(/^Invalid input$/, "not one of the allowed variants");
  const missing = / received undefined$/.test(wanted);
  const problem = missing && place !== "" ? `${place} is missing` : `${place === "" ? "it" : place}: ${wanted}`;
  const others = issues.length - 1;
  return others === 0 ? problem : `${problem} (and ${others} more)`;
}

function hasIssues(thrown: unknown): thrown is SchemaIssues {
  return thrown instanceof Error && "issues" in thrown && Array.isArray(thrown.issues);
}

/** The last message of a process on stderr, in one line: the error, without its stack. */
export function lastErrorLine(stderr: string): string {
  const lines = stderr.split("\n").map((line) => line.trim());
  const said = lines.filter((line) => line !== "" && !/^(at |Node\.js v)/.test(line));
  return said.findLast((line) => /^(Uncaught )?([A-Z]\w*)?Error\b.*:/.test(line)) ?? said.at(-1) ?? "";
}

/** Matches the usual wordings of a timeout in a program's output. */
export const TIMEOUT_MESSAGE_PATTERN = /timed?[ -]?out|deadline exceeded/i;
