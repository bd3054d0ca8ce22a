// Chooses the options that give a program the environment variables that it needs in a test.
import { join, relative } from "node:path";
import { findTestValue, readEnvDefaults } from "../../core/env-defaults.ts";
import { listFolder, readLoadedVariables, readVariables } from "../../core/env-files.ts";
import { readSource } from "../../lock/call/imports.ts";
import type { Package } from "./project.ts";
import { isServiceAddress } from "./services.ts";

/** The variables that a run sets by itself. */
const SET_BY_HOLDFAST = /^(PORT|NODE_ENV|DATABASE_URL|REDIS_(URL|HOST|PORT)|PG(HOST|PORT|USER|PASSWORD|DATABASE))$/;
const TEMPLATE = /^\.?env([.-](test|dev\w*|local))?[._-](example|sample|template|dist)$|^\.?(example|sample)\.env$/;

/** The path of a package's `.env.example`, or else of the project's. */
const findTemplate = ({ folder, root }: Package): string | undefined =>
  [folder, root].flatMap((one) =>
    listFolder(one)
      .flatMap(({ name }) => (TEMPLATE.test(name) ? join(one, name) : []))
      .sort((a, b) => a.length - b.length),
  )[0];

/** The variables of `.env.example` that are not set. Undefined if there are none. */
export function findMissingVariables(owner: Package): { template: string; names: string[] } | undefined {
  const template = findTemplate(owner);
  if (template === undefined) return undefined;
  const given = { ...readLoadedVariables(owner.folder), ...process.env };
  const names = Object.keys(readVariables(template)).filter((name) => !SET_BY_HOLDFAST.test(name) && !(name in given));
  return names.length > 0 ? { template, names } : undefined;
}

/** A stub accepts any API key, but a program cannot encrypt or sign with a placeholder. */
const NEEDS_REAL_VALUE = /ENCRYPT.*(KEY|SECRET)|PRIVATE_KEY/;
const PLACEHOLDER = /^<|^your[_ -]|^(change|replace)[_ -]?(me|this|with)|[_ -]here$/i;

/** The missing keys for which `.env.example` has only a placeholder. */
export function listPlaceholderKeys(owner: Package): string[] {
  const missing = findMissingVariables(owner);
  if (!missing) return [];
  const values = readVariables(missing.template);
  return missing.names.filter((name) => NEEDS_REAL_VALUE.test(name) && PLACEHOLDER.test(values[name] ?? ""));
}

/** The value of `--env-defaults`. Undefined if no variable is missing. */
export function findEnvDefaults(owner: Package): string | undefined {
  const missing = findMissingVariables(owner);
  return missing && relative(owner.folder, missing.template);
}

/**
 * Values for the unset variables that a text names, from `.env.example` if possible. A lock's Redis address comes from
 * the run.
 */
export function findNamedDefaults(owner: Package, text: string): Record<string, string> {
  const template = findTemplate(owner);
  const defaults = template === undefined ? {} : readEnvDefaults(template, owner.folder, process.env);
  const listed = template === undefined ? {} : readVariables(template);
  // A single word in capitals, such as PORT or ERROR, counts only if the project knows it as a variable.
  const isVariable = (name: string): boolean =>
    name.includes("_") || name in listed || owner.sources.some((file) => file.text.includes(`env.${name}`));
  const names = (text.match(/\b[A-Z][A-Z\d_]+\b/g) ?? []).filter(
    (name) => isVariable(name) && !(name in process.env) && !/^REDIS_(URL|HOST|PORT)$/.test(name),
  );
  return Object.fromEntries(
    names.map((name) => [name, defaults[name] ?? findTestValue(name)]).filter(([, value]) => value),
  );
}

const CALLS_OUT = /\bfetch\(|["'](axios|got|ky|undici|superagent)["']/;
/**
 * Matches a variable that the source reads. The second group is the operator before a default, and the third a literal
 * default.
 */
const READ_VARIABLE = /\benv\.([A-Z]\w+)(?:\s*(\|\||\?\?)\s*(?:["']([^"']+))?)?/g;
const LOCAL_URL = /^http:\/\/(?:localhost|127\.0\.0\.1)(?::\d+)?(\/[\w/-]*)?$/;

const listReadVariables = (sources: readonly string[]) =>
  sources
    .flatMap((text) => [...text.matchAll(READ_VARIABLE)])
    .map(([, name = "", operator, fallback = ""]) => ({ name, hasDefault: operator !== undefined, fallback }));

/**
 * The values of `--env` for a program.
 * @param loads the files that the program loads
 * @param jobFiles the files of its job. Their calls to localhost are moved to outside hosts, because the worker test
 * stubs only those
 */
export function listTestSettings(
  owner: Package,
  loads: Iterable<string> = [],
  jobFiles: Iterable<string> = [],
): string[] {
  const template = findTemplate(owner);
  const given = { ...(template && readVariables(template)), ...readLoadedVariables(owner.folder), ...process.env };
  // Without a template, only the source shows which variables the program needs.
  const needed = listReadVariables(template === undefined ? [...loads].map(readSource) : [])
    .filter(({ name, hasDefault }) => !hasDefault && !(name in given) && !SET_BY_HOLDFAST.test(name))
    .map(({ name }) => [name, chooseSetting(name)]);
  const moved = listReadVariables([...jobFiles].map(readSource).filter((text) => CALLS_OUT.test(text))).map(
    ({ name, fallback }) => [name, moveOffLocalhost(name, given[name] || fallback)],
  );
  const settings = Object.fromEntries([...needed, ...moved].filter(([, value]) => value));
  return Object.entries(settings).map(([name, value]) => `${name}=${value}`);
}

/**
 * `--env` is not redirected to the test servers, so an address needs placeholders. pg takes the other settings from the
 * run.
 */
function chooseSetting(name: string): string {
  if (isServiceAddress(name)) return "";
  const value = findTestValue(name);
  if (value.startsWith("redis://")) return "{url}";
  if (value.startsWith("postgresql://")) return "postgresql://postgres@127.0.0.1:{pgport}/app";
  return /(^|_)(DB|DATABASE|PG|POSTGRES|REDIS)/.test(name) ? "" : value;
}

function moveOffLocalhost(name: string, value: string): string {
  const [url, path = ""] = LOCAL_URL.exec(value) ?? [];
  const host = name.replace(/(_BASE)?_UR[LI]$/, "").replaceAll("_", "-");
  return url === undefined ? "" : `http://${host.toLowerCase()}.example${path}`;
}
