// Reads the file of `--env-defaults`, which is usually a template such as `.env.example`.
import { statSync } from "node:fs";
import { resolve } from "node:path";
import { parse } from "dotenv";
import { expandReferences, MAX_ENV_FILE_BYTES, readLoadedVariables } from "./env-files.ts";
import { invalidOptionsError } from "./errors.ts";
import { readTextFile, refuseLargeFile } from "./text-file.ts";
import { tryOr } from "./try-or.ts";

/** Test values for the variables that a template leaves empty, by their names. The first match counts. */
const TEST_VALUES: readonly (readonly [RegExp, string])[] = [
  [/^NODE_ENV$/, "development"],
  [/REDIS.*UR[LI]$/, "redis://localhost:6379"],
  [/REDIS.*PORT$/, "6379"],
  [/(^|_)(DB|DATABASE|PG|POSTGRES).*UR[LI]$/, "postgresql://test:test@localhost:5432/test"],
  [/(^|_)(DB|DATABASE|PG|POSTGRES).*PORT$/, "5432"],
  [/(^|_)(DB|DATABASE|PG|POSTGRES|REDIS).*HOST$/, "localhost"],
  [/(SMTP|MAIL).*PORT$/, "587"],
  [/(SMTP|MAIL).*HOST$/, "mail.example"],
  [/UR[LI]$/, "https://service.example"],
  [/(EMAIL|_FROM)$/, "test@example.com"],
  [/(USER|NAME|_DB|DATABASE|_ID)$/, "test"],
  [/(SECRET|KEY|TOKEN|PASS(WORD)?)$/, "0123456789abcdef".repeat(2)],
];

/** The run's Redis has no login. */
const KEPT_EMPTY = /REDIS.*(USER(NAME)?|PASS(WORD)?)$/;

/**
 * The file's values for the variables that neither the environment nor the project's other `.env` files set.
 * @throws UsageError if the file does not exist, or is not UTF-8
 */
export function readEnvDefaults(
  file: string,
  cwd: string,
  environment: Readonly<Record<string, string | undefined>>,
): Record<string, string> {
  const path = resolve(cwd, file);
  if (!tryOr(() => statSync(path).isFile(), false))
    throw invalidOptionsError(`--env-defaults ${file}: there is no such file. Name one such as .env.example.`);
  refuseLargeFile(path, MAX_ENV_FILE_BYTES);
  const contents = readTextFile(path);
  const literals = Object.entries(environment).map(([name, text]) => [name, text && escapeReferences(text)]);
  const given: typeof environment = { ...readLoadedVariables(cwd, path), ...Object.fromEntries(literals) };
  const written = parse(contents);
  const isDefined = (name: string): boolean => given[name] !== undefined || Object.hasOwn(written, name);
  const missing = Object.entries(written)
    .filter(([name]) => given[name] === undefined)
    .map(([name, text]): [string, string] => {
      if (KEPT_EMPTY.test(name)) return [name, ""];
      // In production mode, many programs refuse the run's local servers and test values.
      if (text === "" || (name === "NODE_ENV" && text === "production")) return [name, findTestValue(name)];
      return [name, isSingleQuoted(name, contents) ? escapeReferences(text) : escapeUndefinedNames(text, isDefined)];
    });
  const scope = { ...given, ...Object.fromEntries(missing) };
  return Object.fromEntries(missing.map(([name, text]) => [name, expandReferences(text, scope, [name])]));
}

const escapeReferences = (text: string): string => text.replaceAll("$", "\\$");

/** Keeps a `$` whose word names no variable, as in a price or a password. */
const escapeUndefinedNames = (text: string, isDefined: (name: string) => boolean): string =>
  text.replace(/(?<!\\)\$([a-z_]\w*)/gi, (reference, name: string) => (isDefined(name) ? reference : `\\${reference}`));

/** dotenv does not say how a value was quoted. As in dotenv, the last assignment counts. */
function isSingleQuoted(name: string, contents: string): boolean {
  const assignment = new RegExp(String.raw`^\s*(?:export\s+)?${RegExp.escape(name)}\s*[=:]\s*(.)`, "gm");
  return [...contents.matchAll(assignment)].at(-1)?.[1] === "'";
}

/** Empty if the name does not show what the variable is for. */
export const findTestValue = (name: string): string => TEST_VALUES.find(([pattern]) => pattern.test(name))?.[1] ?? "";
