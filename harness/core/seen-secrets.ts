// The credentials that pass in a scenario's requests and answers. Each schedule may make new ones, so they are looked up by their start, and not by a
// pattern each. No variable stands for them, because a repeated run makes them again.
import { decodePercents, isSecretValue } from "./secret-shapes.ts";

/** A shorter value, or a shorter start of one, could be any other text. */
const START_LENGTH = 8;
const WORD = /^[A-Za-z][a-z]{0,14}$/;

const byStart = new Map<string, Set<string>>();

export function keepSeenSecrets(values: Iterable<string> = []): void {
  for (const value of values) {
    if (value.length < START_LENGTH || WORD.test(value)) continue;
    const start = value.slice(0, START_LENGTH);
    byStart.set(start, (byStart.get(start) ?? new Set<string>()).add(value));
  }
}

export const listSeenSecrets = (): string[] => [...byStart.values()].flatMap((values) => [...values]);

/** A simulated schedule begins with this, so that its texts do not depend on the schedules before it. */
export const forgetSeenSecrets = (): void => byStart.clear();

/** Hides the cookies and the credentials in these headers from now on. */
export function learnHeaders(headers: Iterable<readonly [name: string, value: string]>): void {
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
  // A service stores the id within a signed cookie, such as `s:ID.SIGNATURE`, by itself.
  keepSeenSecrets([value, ...decoded.split(/[:.|]/).filter(({ length }) => length >= 2 * START_LENGTH)]);
}

/** Hides the values of fields such as `password` and `accessToken` from now on. @param body a JSON value, or a form */
export function learnFields(body: unknown): void {
  if (typeof body !== "object" || body === null || ArrayBuffer.isView(body)) return;
  for (const [name, value] of body instanceof URLSearchParams ? body : Object.entries(body)) {
    if (typeof value !== "string") learnFields(value);
    else if (isSecretValue(name, value)) keepSpellings(value);
  }
}

const keepSpellings = (value: string): void =>
  keepSeenSecrets([value, JSON.stringify(value).slice(1, -1), String(new URLSearchParams({ "": value })).slice(1)]);

/**
 * Also blanks the start of a secret where a text or a literal ends. A text may have been shortened before the secret was seen, and the quoted
 * code of a service may put one together.
 */
export function blankSeenSecrets(text: string, blank: string): string {
  if (byStart.size === 0) return text;
  let blanked = "";
  let from = 0;
  for (let at = 0; at + START_LENGTH <= text.length; at++) {
    const length = measureSecret(text, at);
    if (length === 0) continue;
    blanked += text.slice(from, at) + blank;
    from = at + length;
    at = from - 1;
  }
  return blanked + text.slice(from);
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
