// Secrets are registered on input and redacted on output: as `***` in reports, and as `{secret:NAME}` in replayable
// files.

import { listRandomPieces, PIECE_LENGTH } from "./generated-text.ts";
import {
  DUMMY_PATTERN,
  decodePercents,
  findSecretParts,
  findSecrets,
  findSecretsInOption,
  isNamedSecret,
  isSecretName,
  isSecretValue,
  standsForSomething,
} from "./secret-shapes.ts";
import { redactObservedSecrets } from "./seen-secrets.ts";
import { tryOr } from "./try-or.ts";
import { replaceIdsWithWildcards } from "./words.ts";

interface Secret {
  /** The environment variable that supplies the secret in a replay. */
  variable: string;
  /** Other variables can have the same value. For each of their names, the variable that supplies it in a replay. */
  aliases: Map<string, string>;
  /** The labels, such as flag or field names, that preceded the secret in the input. */
  labels: Set<string>;
  /** Matches the secret, including its JSON-escaped and URL-encoded forms. */
  pattern: RegExp;
}

/** The registered secrets by value, longest first, because one secret may contain another. */
let secrets: Map<string, Secret> | undefined;
/** Short pieces of the registered secrets, which reveal one that a program has cut short. */
const randomPieces = new Set<string>();
/** The real environment, captured before a simulation replaces `process.env`. */
const inherited = process.env;

/**
 * Returns the secrets to redact. They include those in Holdfast's own environment, because a user's program inherits it
 * and may print it.
 */
function knownSecrets(): Map<string, Secret> {
  if (secrets) return secrets;
  secrets = new Map();
  registerEnvSecrets(inherited);
  return secrets;
}

/** The registered secrets, as passed to another process of the same run. */
export type KnownSecrets = ReadonlyMap<string, Secret>;
export const exportRegisteredSecrets = (): KnownSecrets => knownSecrets();

export function importRegisteredSecrets(shared: KnownSecrets): void {
  secrets = new Map([...knownSecrets(), ...shared].sort(([a], [b]) => b.length - a.length));
  for (const value of shared.keys()) for (const piece of listRandomPieces(value)) randomPieces.add(piece);
}

/**
 * The minimum length at which one line of a multi-line secret, such as a private key, is redacted by itself. Output is
 * read line by line.
 */
const SHORTEST_LINE = 16;

/**
 * Registers the secrets among variables: long or random-looking values, values with a secret's name, and passwords in
 * URLs.
 */
export function registerEnvSecrets(variables: Readonly<Record<string, string | undefined>>): void {
  for (const [name, value = ""] of Object.entries(variables)) {
    if (isNamedSecret(name, value) || listSecretParts(name, value).length > 0) {
      registerSecret(value, name);
      const lines = value.length > LONGEST_SPELLED ? [] : value.split("\n");
      for (const line of lines) if (line.length >= SHORTEST_LINE) registerSecret(line, name);
    }
    const [, scheme, password] = /^([a-z+]+):\/\/[^\s/:@]*:(?!\d+\/)([^\s,]+)@/i.exec(value) ?? [];
    if (password === undefined || DUMMY_PATTERN.test(password)) continue;
    // Redact both forms of the password: a program may print the URL, or the percent-decoded password.
    registerSecret(password, `${scheme} password`);
    registerSecret(decodePercents(password), `${scheme} password`);
  }
}

/** A build's id may also name the working folder. Redacting it would break every stored path. */
const listSecretParts = (name: string, value: string): string[] =>
  findSecretParts(name, value).filter((part) => !tryOr(() => process.cwd(), "").includes(part));

/** A pattern for every spelling of a longer secret would be too large to compile. Its random pieces are still found. */
const LONGEST_SPELLED = 4_000;

function spell(value: string): string {
  const characters = [...value];
  if (characters.length <= LONGEST_SPELLED) return characters.map(spellings).join("");
  return `${escaped(characters.slice(0, LONGEST_SPELLED).join(""))}[^]{${characters.length - LONGEST_SPELLED}}`;
}

const VARIABLE_NAME = /^[A-Z][A-Z\d_]*$/;

/** Registers a secret for redaction. @param label the word that preceded it in the input */
export function registerSecret(value: string | undefined, name = "password", label = name): void {
  if (value === undefined || value === "") return;
  const known = knownSecrets();
  const { variable, aliases, labels } = known.get(value) ?? {
    variable: freeVariable(name, value),
    aliases: new Map<string, string>(),
    labels: new Set<string>(),
  };
  if (labels.has(label)) return;
  // `--env KEY=$MINE` keeps the variable MINE, because a rerun then needs nothing new.
  const isCopy = inherited[variable] === value && inherited[name] !== value;
  if (labels.size > 0 && name !== variable && VARIABLE_NAME.test(name) && !isCopy)
    aliases.set(name, freeVariable(name, value));
  labels.add(label);
  const spelled = spell(value);
  const pattern = new RegExp(ORDINARY.test(value) ? asCredential(spelled, labels) : spelled, "gu");
  importRegisteredSecrets(new Map([[value, { variable, aliases, labels, pattern }]]));
  if (value.length > LONGEST_SPELLED) return;
  // Also register the random parts, because reports show a request's path without the rest of its URL.
  for (const part of listSecretParts(name, value)) if (!knownSecrets().has(part)) registerSecret(part, `${name} token`);
  // Also register each cookie's value, because a program may print cookies individually.
  const cookies = /^cookie$/i.test(name) ? [...value.matchAll(/([\w-]+)=([^;\s]{8,})/g)] : [];
  for (const [, cookie = "", part] of cookies) registerSecret(part, `${cookie} cookie`, cookie);
}

/**
 * Chooses a variable name for a secret. Skips names that are set to another value, which could give a replay a
 * production secret.
 */
function freeVariable(name: string, value: string): string {
  const wanted = name
    .replace(/(?<=[a-z])(?=[A-Z])|\W+/g, "_")
    .replace(/^[_\d]+/, "")
    .toUpperCase();
  const taken = new Set(
    [...knownSecrets().values()].flatMap(({ variable, aliases }) => [variable, ...aliases.values()]),
  );
  for (let number = 1; ; number += 1) {
    const variable = number === 1 ? wanted : `${wanted}_${number}`;
    if (!taken.has(variable) && (inherited[variable] ?? value) === value) return variable;
  }
}

/**
 * Registers the secrets in command arguments or option values for redaction.
 * @param option the option's name, if `words` are its values
 */
export function registerArgumentSecrets(words: readonly string[], option?: string): void {
  words.forEach((word, index) => {
    const flag = option ?? flagBefore(words, index) ?? "";
    // Take everything after `=` as the value, because a secret may contain any character.
    const [, name = flag, value = word] = (flag === "env" ? /^(\w+)=(.*)$/s : /^--([\w-]+)=(.*)$/s).exec(word) ?? [];
    const parts = flag === "env" ? listSecretParts(name, value) : [];
    if (isSecretValue(name, value) || (parts.length > 0 && !standsForSomething(value))) registerSecret(value, name);
    else {
      for (const part of parts) registerSecret(part, `${name} token`);
      for (const { start, end, name, label } of findSecretsInOption(word))
        registerSecret(word.slice(start, end), name, label);
    }
  });
}

/** The name of the `--flag` that precedes `words[index]`, if that word is the flag's value. */
function flagBefore(words: readonly unknown[], index: number): string | undefined {
  const [before, word] = [words[index - 1], words[index]];
  if (typeof before !== "string" || typeof word !== "string" || word.startsWith("-")) return undefined;
  return /^--([\w-]+)$/.exec(before)?.[1];
}

/**
 * Matches weak passwords, such as `redis` or `1`. Redacting every occurrence would garble the output and reveal the
 * password.
 */
const ORDINARY = /^(?:[A-Za-z][a-z]{0,9}|\d{1,5}|.{1,3})$/su;

/**
 * Builds a pattern that matches `word` only as a credential: in a URL's login, or after a label such as "password" or
 * "AUTH".
 */
function asCredential(word: string, labels: ReadonlySet<string>): string {
  const label = ["[Pp]ass(?:word)?|PASS(?:WORD)?|[Tt]oken|TOKEN|[Ss]ecret|SECRET", ...[...labels].map(escaped)].join(
    "|",
  );
  const afterLabel = `(?<=(?:${label})(?: is)?[^\\w\\n]{1,6}|\\b(?:auth|AUTH)(?:[^\\w\\n]{1,8}\\w+){0,2}[^\\w\\n]{1,8})`;
  return `(?<=:|%3[Aa])${word}(?=@|%40)|${afterLabel}(?<!-)${word}(?![\\w-]|:\\/\\/)`;
}

/** @param name the field or variable whose value the secret is */
type Replace = (secret: Secret, name?: string) => string;
const BLANK = "***";
const blank: Replace = () => BLANK;
const mark: Replace = ({ variable, aliases }, name = "") => `{secret:${aliases.get(name) ?? variable}}`;
/** Matches a secret's placeholder in a stored file, and captures its environment variable. */
export const SECRET_PLACEHOLDER_PATTERN = /\{secret:(\w+)\}/g;

/**
 * Replaces every registered secret in a text.
 * @param label the name of the field or flag that contains the text
 */
function replaceKnown(text: string, replace: Replace, label?: string): string {
  const known = knownSecrets();
  const whole = label !== undefined && known.get(text);
  if (whole && isSecretName(label)) return replace(whole, label);
  let hidden = text;
  for (const secret of known.values()) hidden = replaceSecret(hidden, secret, replace);
  return hidden;
}

const replaceSecret = (text: string, secret: Secret, replace: Replace): string =>
  text.replace(secret.pattern, (_, at: number) =>
    replace(
      secret,
      [...secret.aliases.keys()].find((name) => new RegExp(`\\b${name}=["']?$`).test(text.slice(0, at))),
    ),
  );

/** Redacts anything that matches a secret pattern, without consulting the registered secrets. */
export function redactSecretPatterns(text: string): string {
  return findSecrets(text).reduceRight((rest, { start, end }) => rest.slice(0, start) + BLANK + rest.slice(end), text);
}

/** Redacts all secrets from text that will be displayed, such as a lock's error message. */
export const redactSecrets = (text: string): string => blankAll(text);

const blankAll = (text: string, label?: string): string =>
  redactSecretPatterns(redactObservedSecrets(blankPieces(replaceKnown(text, blank, label)), BLANK));

const WORD_WITH_PIECE = new RegExp(`[\\w-]{${PIECE_LENGTH},}`, "g");

/** Redacts each word that contains a piece of a registered secret. */
function blankPieces(text: string): string {
  if (randomPieces.size === 0) return text;
  return text.replace(WORD_WITH_PIECE, (word) => {
    for (let at = 0; at + PIECE_LENGTH <= word.length; at++)
      if (randomPieces.has(word.slice(at, at + PIECE_LENGTH))) return BLANK;
    return word;
  });
}

/** Redacts secrets, then truncates. In the opposite order, a truncated secret would not be recognized. */
export function redactAndTruncate(whole: string, most: number): string {
  const text = redactSecrets(whole);
  return text.length > most ? `${text.slice(0, most - 1)}…` : text;
}

/**
 * Replaces the ids and registered secrets in a URL's path with wildcards. A secret that spans several segments, such as
 * `123:abc`, is masked first, because it could not be recognized once its other segments are wildcards.
 */
export function normalizeUrlPath(path: string): string {
  let masked = path;
  for (const { pattern } of knownSecrets().values())
    masked = masked.replace(pattern, (secret) => secret.replace(/[^:/.]+/g, "0"));
  return replaceIdsWithWildcards(masked);
}

/** Redacts secrets from every string in a JSON value. */
export const redactSecretsIn = <Value>(value: Value): Value => mapJsonStrings(value, blankAll);

/** Redacts credentials observed in HTTP traffic from a JSON value, whose strings may predate their discovery. */
export const redactObservedSecretsIn = <Value>(value: Value): Value =>
  mapJsonStrings(value, (text) => redactObservedSecrets(text, BLANK));

/**
 * Redacts only registered secrets, for data that checks will read. Pattern-based redaction could make two distinct
 * names equal.
 */
export const redactRegisteredSecretsIn = <Value>(value: Value): Value =>
  mapJsonStrings(value, (text, label) => replaceKnown(text, blank, label));

export const hasKnownSecret = (text: string): boolean => replaceKnown(text, blank) !== text;

/** Puts `{secret:NAME}` in place of each known secret in a JSON value. */
export const withSecretPlaceholders = <Value>(value: Value): Value =>
  mapJsonStrings(value, (text, label) => replaceKnown(text, mark, label));

/**
 * Replaces secrets in a file's text with `{secret:NAME}`. Skips all-digit secrets, which could match part of any
 * number.
 */
export function withSecretPlaceholdersInText(text: string): string {
  let marked = text;
  for (const [value, secret] of knownSecrets()) if (/\D/.test(value)) marked = replaceSecret(marked, secret, mark);
  return marked;
}

/** Changes every text in a JSON value. `change` also gets the name of its field, or of the flag before it. */
export function mapJsonStrings<Value>(
  value: Value,
  change: (text: string, label?: string) => string,
  label?: string,
): Value {
  if (typeof value === "string") return change(value, label) as Value;
  if (Array.isArray(value))
    return value.map((item, index) => mapJsonStrings(item, change, flagBefore(value, index) ?? label)) as Value;
  if (typeof value !== "object" || value === null || Object.getPrototypeOf(value) !== Object.prototype) return value;
  return Object.fromEntries(
    Object.entries(value).map(([key, field]) => [key, mapJsonStrings(field, change, key)]),
  ) as Value;
}

/** Not `RegExp.escape`, because this file is preloaded into the user's program, which may run on an older Node. */
const escaped = (text: string): string => text.replace(/[\\^$.*+?()[\]{}|/]/gu, "\\$&");

/**
 * A pattern for one character: as it is, escaped as in JSON, or encoded as in a URL. An error may quote another error,
 * so the character may be escaped or encoded twice.
 */
function spellings(character: string): string {
  const plain = escaped(character);
  const bytes = [...new TextEncoder().encode(character)].map((byte) => byte.toString(16).padStart(2, "0"));
  const anyCase = (hex: string) => hex.replace(/[a-f]/g, (digit) => `[${digit}${digit.toUpperCase()}]`);
  const patterns = [`\\\\{0,3}${plain}`, bytes.map((hex) => `%(?:25)?${anyCase(hex)}`).join("")];
  if (character === " ") patterns.push("\\+");
  // Also match a control character's JSON escape sequence.
  if (character < " ") patterns.push(`\\\\{1,2}${JSON.stringify(character).slice(2, -1)}`);
  return `(?:${patterns.join("|")})`;
}
