import { findGeneratedParts } from "./generated-text.ts";
import { tryOr } from "./try-or.ts";

/** A part of a text that looks like a secret. */
export interface FoundSecret {
  start: number;
  end: number;
  /** The secret's name in the text, such as `STRIPE_KEY`, `Authorization` or `postgres password`. */
  name: string;
  /** The word that immediately precedes the secret. */
  label: string;
}

const STRONG_WORD = /^(secret|password|passwd|passphrase)$/;
const LAST_WORD = /^(token|key|apikey|pass|pwd|auth|authorization|cookie|credentials?|signature|sig)$/;
/** Prefixes that make a `key` or `token` non-secret, as in `cacheKey`. Reports need these values. */
const NOT_SECRET = /^(idempotency|cache|lock|queue|redis|routing|partition|sort|primary|stream|dedup|fencing|owner)$/;
/** Suffixes that denote metadata about a secret, as in `PASSWORD_FILE`. */
const ABOUT_SECRET = /^(file|path|dir|name|id|url|ttl|ms|length|rounds)$/;

/** Whether a variable, header, parameter or field with this name has a secret. */
export function isSecretName(name: string): boolean {
  const words = name
    .replace(/(?<=[a-z])(?=[A-Z])/g, "_")
    .toLowerCase()
    .split(/[^a-z\d]+/);
  const [last = "", before = ""] = words.toReversed();
  if (name === "PWD" || ABOUT_SECRET.test(last)) return false;
  if (words.some((word) => STRONG_WORD.test(word)) || last.endsWith("password")) return true;
  return LAST_WORD.test(last) && !NOT_SECRET.test(before);
}

/** Matches a value that is not a literal secret: `***`, a variable reference, or a placeholder such as `{id}`. */
const STANDS_FOR_SOMETHING = /^\*\*\*|^\$\{?[A-Z_]\w*\b[^\w]*$|\{(secret:\w+|[a-z]+)\}/;
/**
 * Matches the start of a regular expression, as in `--effect 'password=(\S+)'`, even if the value was cut at the
 * backslash.
 */
const STARTS_A_PATTERN = /^\(?(\?[:<]|\.[*+]|\\[sSdDwW]|\[.{1,60}\][*+{])|^\((\[\^?|[a-z]+\|[a-z|]+\)?)?$|^\[\^?$/;
const IS_SETTING = /^(true|false|yes|no|on|off|enabled|disabled|none|null|undefined|\d{1,3})$/i;
/** Matches an obvious dummy, such as `test` or `fake-api-key`. A workflow can contain it. */
export const DUMMY_PATTERN =
  /^((sk|pk|re|whsec)_)?(test|dummy|fake|placeholder|x{3,})([-_]?(api|key|token|secret|password|dummy))*$/i;

/**
 * Whether a named value is a secret. A bare `key` or `token` is usually a Redis key or lock token, so it counts only if
 * the value is long.
 */
export function isSecretValue(name: string, value: string, { isInUrl = false } = {}): boolean {
  return !STANDS_FOR_SOMETHING.test(value) && isNamedSecret(name, value, { isInUrl });
}

/** Like `isSecretValue`, for a value that is always literal and never a placeholder. */
export function isNamedSecret(name: string, value: string, { isInUrl = false } = {}): boolean {
  if (value === "" || value === "***" || IS_SETTING.test(value) || DUMMY_PATTERN.test(value) || !isSecretName(name))
    return false;
  if (isKeyOfRedis(name, value)) return false;
  const isAmbiguous = /^key$/i.test(name) || (name === "token" && !isInUrl);
  return !isAmbiguous || /^[\w.+/=-]{16,}$/.test(value);
}

/**
 * Matches the variables whose generated values are public, and that results need: a commit, a machine, or Holdfast's
 * own run.
 */
const PUBLIC_VARIABLE = /(^|_)(SHA1?|COMMIT|REVISION|HOSTNAME)(_(ID|HASH))?$|^HOLDFAST_/;

/** The parts of a variable's value that are secret under any name, because they are long or look random. */
export const findSecretParts = (name: string, value: string): string[] =>
  PUBLIC_VARIABLE.test(name) ? [] : [...findGeneratedParts(value), ...findWebhookTokens(name, value)];

/** Whether a value contains a placeholder or a reference, so that it cannot be replaced as a whole. */
export const standsForSomething = (value: string): boolean => STANDS_FOR_SOMETHING.test(value);

/** Returns the unguessable path segments of a webhook URL, which act as its credential. */
export function findWebhookTokens(name: string, value: string): string[] {
  const path = /^https?:\/\/[^/\s]+([^?#\s]*)/.exec(value)?.[1];
  if (!path || !/hook|slack|discord|telegram/i.test(`${name} ${value}`)) return [];
  return path
    .split(/[/:.]/)
    .filter((part) => (/\d/.test(part) ? part.length >= 16 : /[A-Z]/.test(part) && part.length > 20));
}

/** Whether a name such as `leaderKey` may denote a Redis key or an idempotency key. `apiKey` never does. */
export const mayNameRedisKey = (name: string): boolean =>
  /key$/i.test(name) && !/api|access|auth|private|secret|sign|crypt/i.test(name);

/**
 * Whether a value is a Redis key name, as in `LEADER_KEY=leader:main`. Redacting these would make reports unreadable.
 */
const isKeyOfRedis = (name: string, value: string): boolean =>
  mayNameRedisKey(name) && /^[a-z][a-z_-]*(:([a-z_-]+|v?\d{1,4}))+$/.test(value);

interface Shape {
  /** Matches a secret, with the capture groups `name` and `value`. `value` must end the match. */
  pattern: RegExp;
  isSecret(name: string, value: string): boolean;
  suffix?: string;
}

const isLiteral = (_name: string, value: string): boolean =>
  !STANDS_FOR_SOMETHING.test(value) && !DUMMY_PATTERN.test(value);

const isGenerated = (name: string, value: string): boolean =>
  isLiteral(name, value) && findSecretParts(name, value).length > 0;

/** Unambiguous secret patterns, which are redacted in any text. */
const ANYWHERE: readonly Shape[] = [
  {
    pattern: /(?<name>\b[a-z][a-z\d+]{0,20}):\/\/[^\s/:@"'`]*:(?<value>[^\s/"'`]+)(?=@)/gi,
    // Do not redact the help's own example, `redis://user:password@host`.
    isSecret: (name, value) => isLiteral(name, value) && value !== "password",
    suffix: " password",
  },
  {
    pattern: /[?&](?<name>[\w.-]{1,60})=(?<value>[^\s&#"'`\\<>]+)/g,
    isSecret: (name, value) => isSecretValue(name, value, { isInUrl: true }),
  },
  {
    pattern: /\b(?<name>authorization)\\?["']?[:=] ?\\?["']?(?:Bearer|Basic|Token) +(?<value>[^\s"'`\\]+)/gi,
    isSecret: isLiteral,
  },
  { pattern: /\b(?<name>Bearer) (?<value>[\w.~+/=-]{16,})/g, isSecret: isLiteral },
  {
    // Matches `name=value` and `name: "value"`, as in a dump of a program's environment or settings.
    pattern: /\b(?<name>[\w-]{1,60})(?:=|\\?["']?[:=] ?\\?["'])(?<value>[^\s"'`\\&,;)]+)/g,
    isSecret: (name, value) =>
      /secret|password|passwd|api.?key|(access|auth).?key|(access|auth|api|refresh).?token/i.test(name) &&
      isSecretValue(name, value),
  },
];

/**
 * Broader secret patterns, applied only to the user's options. Elsewhere they would match Redis keys and lock tokens.
 */
const IN_OPTIONS: readonly Shape[] = [
  {
    pattern:
      /(?:^|["'])(?<name>\w+(?:-\w+)+|authorization|cookie|apikey): *(?:(?:Bearer|Basic|Token) +)?(?<value>[^"']+)/gi,
    isSecret: isSecretValue,
  },
  { pattern: /\b(?<name>[\w-]{1,60})["']? ?[:=] ?(?:"(?<value>[^"]+))/g, isSecret: isSecretValue },
  { pattern: /\b(?<name>[\w-]{1,60})=(?:'(?<value>[^']+))/g, isSecret: isSecretValue },
  { pattern: /\b(?<name>[\w-]{1,60})=(?<value>[^\s"'&,;)]+)/g, isSecret: isSecretValue },
  { pattern: /(?<!\S)--(?<name>[\w-]+) +["']?(?<value>[^\s"'-][^\s"']*)/g, isSecret: isSecretValue },
  // Matches a variable that a shell command sets, and a header that is no id.
  { pattern: /(?<!\S)(?<name>[A-Z][A-Z\d_]*)=["']?(?<value>[^\s"';]+)/g, isSecret: isGenerated },
  { pattern: /(?:^|["'])(?<name>\w+(?:-\w+)+)(?<!-id|-key): *(?<value>[^"']+)/gi, isSecret: isGenerated },
];

/** The secrets in any text, such as the output of a program. */
export const findSecrets = (text: string): FoundSecret[] => (/[:=]|Bearer/.test(text) ? find(text, ANYWHERE) : []);

/** The secrets in the value of an option, or in a command. */
export const findSecretsInOption = (text: string): FoundSecret[] => find(text, [...IN_OPTIONS, ...ANYWHERE]);

/** Returns the secrets sorted by position. If two matches overlap, the earlier pattern wins. */
function find(text: string, shapes: readonly Shape[]): FoundSecret[] {
  const found: FoundSecret[] = [];
  for (const { pattern, isSecret, suffix = "" } of shapes) {
    for (const match of text.matchAll(pattern)) {
      const { name = "", value = "" } = match.groups ?? {};
      const end = match.index + match[0].length;
      const start = end - value.length;
      if (!isSecret(name, value) || STARTS_A_PATTERN.test(value)) continue;
      if (found.some((other) => other.start < end && start < other.end)) continue;
      const label =
        match[0]
          .slice(0, -value.length)
          .match(/[\w-]+/g)
          ?.at(-1) ?? name;
      found.push({ start, end, name: name + suffix, label });
    }
  }
  return found.sort((a, b) => a.start - b.start);
}

export function decodePercents(text: string): string {
  return tryOr(() => decodeURIComponent(text), text);
}
