// Secrets are learned where options come in, and hidden where text leaves: as `***` for a reader, and as `{secret:NAME}` in a file that
// runs again.

import {
  decodePercents,
  findSecrets,
  findSecretsInOption,
  findWebhookTokens,
  isSecretName,
  isSecretValue,
  isSecretVariable,
} from "./secret-shapes.ts";
import { blankSeenSecrets } from "./seen-secrets.ts";

interface Secret {
  /** The environment variable that stands for it. */
  variable: string;
  /** The words after which it was given. */
  labels: Set<string>;
  /** Also finds its escaped forms. */
  pattern: RegExp;
}

/** By value, the longest first, because one may be a part of another. */
let secrets: Map<string, Secret> | undefined;
/** A simulation replaces `process.env`. */
const inherited = process.env;

/** A user's program inherits the environment and may print it, so its secrets are known from the start. */
function knownSecrets(): Map<string, Secret> {
  if (secrets) return secrets;
  secrets = new Map();
  learnVariables(inherited);
  return secrets;
}

/** What one process knows, for another that goes on with its run. */
export type KnownSecrets = ReadonlyMap<string, Secret>;
export const shareSecrets = (): KnownSecrets => knownSecrets();

export function adoptSecrets(shared: KnownSecrets): void {
  secrets = new Map([...knownSecrets(), ...shared].sort(([a], [b]) => b.length - a.length));
}

/** A line of a longer secret, such as a private key, is hidden by itself from this length on. Programs print line by line. */
const SHORTEST_LINE = 16;

/** Hides the secrets among these variables from now on: a value under a secret's name, and the password of a URL. */
export function learnVariables(variables: Readonly<Record<string, string | undefined>>): void {
  for (const [name, value = ""] of Object.entries(variables)) {
    if (isSecretVariable(name, value)) {
      keepSecret(value, name);
      for (const line of value.split("\n")) if (line.length >= SHORTEST_LINE) keepSecret(line, name);
    }
    const [, scheme, password] = /^([a-z+]+):\/\/[^\s/:@]*:(?!\d+\/)([^\s,]+)@/i.exec(value) ?? [];
    if (password === undefined) continue;
    // A program may print the URL, or the password as its client has decoded it.
    keepSecret(password, `${scheme} password`);
    keepSecret(decodePercents(password), `${scheme} password`);
  }
}

/** From now on this text is hidden. @param label the word after which it was given */
export function keepSecret(value: string | undefined, name = "password", label = name): void {
  if (value === undefined || value === "") return;
  const known = knownSecrets();
  const { variable, labels } = known.get(value) ?? { variable: freeVariable(name, value), labels: new Set<string>() };
  if (labels.has(label)) return;
  labels.add(label);
  const spelled = [...value].map(spellings).join("");
  const pattern = new RegExp(ORDINARY.test(value) ? asCredential(spelled, labels) : spelled, "gu");
  adoptSecrets(new Map([[value, { variable, labels, pattern }]]));
  // A report shows the path of a call without the rest of its URL.
  for (const token of findWebhookTokens(name, value)) keepSecret(token, `${name} token`);
  // A program takes cookies apart before it prints them.
  const cookies = /^cookie$/i.test(name) ? [...value.matchAll(/([\w-]+)=([^;\s]{8,})/g)] : [];
  for (const [, cookie = "", part] of cookies) keepSecret(part, `${cookie} cookie`, cookie);
}

/** A variable that has another value here would give a repeated run the wrong secret, perhaps that of production. */
function freeVariable(name: string, value: string): string {
  const wanted = name
    .replace(/(?<=[a-z])(?=[A-Z])|\W+/g, "_")
    .replace(/^[_\d]+/, "")
    .toUpperCase();
  const taken = new Set([...knownSecrets().values()].map(({ variable }) => variable));
  for (let number = 1; ; number += 1) {
    const variable = number === 1 ? wanted : `${wanted}_${number}`;
    if (!taken.has(variable) && (inherited[variable] ?? value) === value) return variable;
  }
}

/**
 * Finds the secrets in the words of a command, or in the values of an option, and hides them from now on.
 * @param option the option that has these values
 */
export function learnSecrets(words: readonly string[], option?: string): void {
  words.forEach((word, index) => {
    const flag = option ?? flagBefore(words, index) ?? "";
    // The value of a variable or flag may have any character.
    const [, name = flag, value = word] = (flag === "env" ? /^(\w+)=(.*)$/s : /^--([\w-]+)=(.*)$/s).exec(word) ?? [];
    if (isSecretValue(name, value)) keepSecret(value, name);
    else
      for (const { start, end, name, label } of findSecretsInOption(word))
        keepSecret(word.slice(start, end), name, label);
  });
}

/** The flag whose value this word is. */
function flagBefore(words: readonly unknown[], index: number): string | undefined {
  const [before, word] = [words[index - 1], words[index]];
  if (typeof before !== "string" || typeof word !== "string" || word.startsWith("-")) return undefined;
  return /^--([\w-]+)$/.exec(before)?.[1];
}

/** A password such as `redis` or `1` is also part of other text. Blanks there would spoil the text, and give the password away. */
const ORDINARY = /^(?:[A-Za-z][a-z]{0,9}|\d{1,5}|.{1,3})$/su;

/** Finds a word only where a credential stands: in a URL, or shortly after its label or a word such as "password" or "AUTH". */
function asCredential(word: string, labels: ReadonlySet<string>): string {
  const label = ["[Pp]ass(?:word)?|PASS(?:WORD)?|[Tt]oken|TOKEN|[Ss]ecret|SECRET", ...[...labels].map(escaped)].join(
    "|",
  );
  const afterLabel = `(?<=(?:${label})(?: is)?[^\\w\\n]{1,6}|\\b(?:auth|AUTH)(?:[^\\w\\n]{1,8}\\w+){0,2}[^\\w\\n]{1,8})`;
  return `(?<=:|%3[Aa])${word}(?=@|%40)|${afterLabel}(?<!-)${word}(?![\\w-]|:\\/\\/)`;
}

type Replace = (secret: Secret) => string;
const BLANK = "***";
const blank: Replace = () => BLANK;
const mark: Replace = ({ variable }) => `{secret:${variable}}`;
/** The place of a secret in a stored file. The group is its variable. */
export const SECRET_MARK = /\{secret:(\w+)\}/g;

/** @param label the name of the field or flag whose value the text is */
function replaceKnown(text: string, replace: Replace, label?: string): string {
  const known = knownSecrets();
  const whole = label !== undefined && known.get(text);
  if (whole && isSecretName(label)) return replace(whole);
  let hidden = text;
  for (const secret of known.values()) hidden = hidden.replace(secret.pattern, () => replace(secret));
  return hidden;
}

/** Blanks what looks like a secret, known or not. The result depends on the text alone. */
export function blankSecretShapes(text: string): string {
  return findSecrets(text).reduceRight((rest, { start, end }) => rest.slice(0, start) + BLANK + rest.slice(end), text);
}

/** Removes all secrets from a text for a reader, such as the error of a lock. */
export const blankSecrets = (text: string): string => blankAll(text);

const blankAll = (text: string, label?: string): string =>
  blankSecretShapes(blankSeenSecrets(replaceKnown(text, blank, label), BLANK));

/** Shortens a text for a reader. Secrets go first, because a part of one could not be recognised later. */
export function cut(whole: string, most: number): string {
  const text = blankSecrets(whole);
  return text.length > most ? `${text.slice(0, most - 1)}…` : text;
}

/** Like `blankSecrets`, for every text in a JSON value. */
export const blankSecretsIn = <Value>(value: Value): Value => mapTexts(value, blankAll);

/** For texts that were made before a secret in them was seen. */
export const blankSeenSecretsIn = <Value>(value: Value): Value =>
  mapTexts(value, (text) => blankSeenSecrets(text, BLANK));

/** For data that is judged later. Two names that only look like secrets must stay different. */
export const blankKnownSecretsIn = <Value>(value: Value): Value =>
  mapTexts(value, (text, label) => replaceKnown(text, blank, label));

export const hasKnownSecret = (text: string): boolean => replaceKnown(text, blank) !== text;

/** Puts `{secret:NAME}` in place of each known secret in a JSON value. */
export const markSecretsIn = <Value>(value: Value): Value =>
  mapTexts(value, (text, label) => replaceKnown(text, mark, label));

/** The same in the text of a file. A secret of digits alone is left, because it may be a part of any number. */
export function markSecretsInFile(text: string): string {
  let marked = text;
  for (const [value, secret] of knownSecrets())
    if (/\D/.test(value)) marked = marked.replace(secret.pattern, () => mark(secret));
  return marked;
}

/** Changes every text in a JSON value. `change` also gets the name of its field, or of the flag before it. */
export function mapTexts<Value>(value: Value, change: (text: string, label?: string) => string, label?: string): Value {
  if (typeof value === "string") return change(value, label) as Value;
  if (Array.isArray(value))
    return value.map((item, index) => mapTexts(item, change, flagBefore(value, index) ?? label)) as Value;
  if (typeof value !== "object" || value === null || Object.getPrototypeOf(value) !== Object.prototype) return value;
  return Object.fromEntries(Object.entries(value).map(([key, field]) => [key, mapTexts(field, change, key)])) as Value;
}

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
  // JSON writes a control character with other letters, such as \n.
  if (character < " ") patterns.push(`\\\\{1,2}${JSON.stringify(character).slice(2, -1)}`);
  return `(?:${patterns.join("|")})`;
}
