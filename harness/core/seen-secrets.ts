// Redacts credentials observed in a program's HTTP traffic and data. Every schedule may create new ones, so they are
// indexed by prefix instead of having a regular expression each. They need no environment variables, because a replay
// recreates them.
import { findPersonalData, maskPersonalData } from "./personal-data.ts";
import { decodePercents, isSecretValue, mayNameRedisKey } from "./secret-shapes.ts";

/**
 * Secrets seen in HTTP traffic are indexed by a prefix of this length. Shorter values are not redacted, because they
 * could match unrelated text.
 */
const START_LENGTH = 8;
const WORD = /^[A-Za-z][a-z]{0,14}$/;

const byStart = new Map<string, Set<string>>();

let typedText = "";

/** Keeps the personal data in the user's own options visible, because the commands that repeat a run need it. */
export function keepTypedDataVisible(text: string): void {
  typedText += `${text}\n`;
}

export function registerObservedSecrets(values: Iterable<string> = []): void {
  for (const value of values) {
    if (value.length < START_LENGTH || WORD.test(value)) continue;
    const start = value.slice(0, START_LENGTH);
    byStart.set(start, (byStart.get(start) ?? new Set<string>()).add(value));
  }
}

export const listObservedSecrets = (): string[] => [...byStart.values()].flatMap((values) => [...values]);

/**
 * Clears the observed credentials before each simulated schedule, so that its output does not depend on earlier
 * schedules.
 */
export const clearObservedSecrets = (): void => byStart.clear();

/** Registers the cookies and credentials in these HTTP headers for redaction. */
export function registerHeaderSecrets(headers: Iterable<readonly [name: string, value: string]>): void {
  for (const [name, value] of headers) {
    if (/^(set-)?cookie$/i.test(name))
      for (const pair of value.split(";", /^set/i.test(name) ? 1 : undefined)) learnCookie(pair);
    else if (isSecretValue(name, value)) keepSpellings(value.replace(/^(Bearer|Basic|Token) +/i, ""));
  }
}

function learnCookie(pair: string): void {
  const value = pair
    .slice(pair.indexOf("=") + 1)
    .trim()
    .replaceAll('"', "");
  const decoded = decodePercents(value);
  keepSpellings(decoded);
  // Also register the parts of a signed cookie (`s:ID.SIGNATURE`), because a service stores the session id separately.
  registerObservedSecrets([value, ...decoded.split(/[:.|]/).filter(({ length }) => length >= 2 * START_LENGTH)]);
}

/**
 * Registers the values of fields such as `password` and `accessToken` for redaction.
 * @param body a JSON value or form data
 */
export function registerBodySecrets(body: unknown): void {
  if (typeof body !== "object" || body === null || ArrayBuffer.isView(body)) return;
  for (const [name, value] of body instanceof URLSearchParams ? body : Object.entries(body)) {
    if (typeof value !== "string") registerBodySecrets(value);
    else if (isSecretValue(name, value)) keepSpellings(value);
  }
}

/**
 * Registers the values of columns and fields such as `api_token`, and personal data, for redaction, and returns the
 * data. Stored keys, such as `order_key`, identify rows, so they stay visible.
 */
export function registerDataSecrets<Data>(data: Data): Data {
  if (typeof data === "string") registerObservedSecrets(findPersonalData(data));
  if (typeof data !== "object" || data === null) return data;
  for (const [name, value] of Object.entries(data)) {
    if (typeof value !== "string") registerDataSecrets(value);
    else if (value.length >= START_LENGTH && isSecretValue(name, value) && !mayNameRedisKey(name)) keepSpellings(value);
    else registerObservedSecrets(findPersonalData(value));
  }
  return data;
}

const keepSpellings = (value: string): void =>
  registerObservedSecrets([
    value,
    JSON.stringify(value).slice(1, -1),
    String(new URLSearchParams({ "": value })).slice(1),
  ]);

/**
 * Redacts observed credentials, including a prefix that ends at an ellipsis, a quote or `$`. The text may have been
 * truncated before the secret was observed, and quoted source code may build a secret from pieces.
 */
export function redactObservedSecrets(text: string, blank: string): string {
  if (byStart.size === 0) return text;
  let blanked = "";
  let from = 0;
  for (let at = 0; at + START_LENGTH <= text.length; at++) {
    const length = measureSecret(text, at);
    if (length === 0) continue;
    blanked += text.slice(from, at) + hide(text.slice(at, at + length), blank);
    from = at + length;
    at = from - 1;
  }
  return blanked + text.slice(from);
}

function hide(value: string, blank: string): string {
  if (!findPersonalData(value).includes(value)) return blank;
  return typedText.includes(value) ? value : maskPersonalData(value);
}

/** The length of the longest secret that begins here, or 0. */
function measureSecret(text: string, at: number): number {
  let longest = 0;
  for (const value of byStart.get(text.slice(at, at + START_LENGTH)) ?? []) {
    let length = START_LENGTH;
    while (length < value.length && value[length] === text[at + length]) length++;
    const isCutHere = /[…"'`$]/.test(text.charAt(at + length)) && !WORD.test(value.slice(0, length));
    if (length === value.length || isCutHere) longest = Math.max(longest, length);
  }
  return longest;
}
