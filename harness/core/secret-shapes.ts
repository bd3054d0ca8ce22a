import { tryOr } from "./try-or.ts";

/** A part of a text that looks like a secret. */
export interface FoundSecret {
  start: number;
  end: number;
  /** What the text calls it: `STRIPE_KEY`, `Authorization`, `postgres password`. */
  name: string;
  /** The word right before it. */
  label: string;
}

const STRONG_WORD = /^(secret|password|passwd|passphrase)$/;
const LAST_WORD = /^(token|key|apikey|pass|pwd|auth|authorization|cookie|credentials?|signature|sig)$/;
/** A word before `key` or `token` that shows it to be a name or a number, which reports need. */
const NOT_SECRET = /^(idempotency|cache|lock|queue|redis|routing|partition|sort|primary|stream|dedup|fencing|owner)$/;
/** Such a word at the end names something about a secret: `PASSWORD_FILE`. */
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

/** A blank, a variable, or a placeholder such as `{id}`. */
const STANDS_FOR_SOMETHING = /^\*\*\*|^\$\{?[A-Z_]\w*\b[^\w]*$|\{(secret:\w+|[a-z]+)\}/;
/** A regular expression, as in `--effect 'password=(\S+)'`. A value may have been cut before its backslash. */
const STARTS_A_PATTERN = /^\(?(\?[:<]|\.[*+]|\\[sSdDwW]|\[.{1,60}\][*+{])|^\((\[\^?|[a-z]+\|[a-z|]+\)?)?$|^\[\^?$/;
const IS_SETTING = /^(true|false|yes|no|on|off|enabled|disabled|none|null|undefined|\d{1,3})$/i;

/** Whether the value of this name is a secret. A bare `key` or `token` is mostly that of Redis or of a lock, so it must be long. */
export function isSecretValue(name: string, value: string, { isInUrl = false } = {}): boolean {
  return !STANDS_FOR_SOMETHING.test(value) && isSecretVariable(name, value, { isInUrl });
}

/** The same for the value of a variable, which stands for nothing else. */
export function isSecretVariable(name: string, value: string, { isInUrl = false } = {}): boolean {
  if (findWebhookTokens(name, value).length > 0) return true;
  if (value === "" || value === "***" || IS_SETTING.test(value) || !isSecretName(name)) return false;
  if (isKeyOfRedis(name, value)) return false;
  const isAmbiguous = /^key$/i.test(name) || (name === "token" && !isInUrl);
  return !isAmbiguous || /^[\w.+/=-]{16,}$/.test(value);
}

/** Whoever knows the URL of a webhook can call it. These are the parts of its path that nobody could guess. */
export function findWebhookTokens(name: string, value: string): string[] {
  const path = /^https?:\/\/[^/\s]+([^?#\s]*)/.exec(value)?.[1];
  if (!path || !/hook|slack|discord|telegram/i.test(`${name} ${value}`)) return [];
  return path
    .split(/[/:.]/)
    .filter((part) => (/\d/.test(part) ? part.length >= 16 : /[A-Z]/.test(part) && part.length > 20));
}

/** As in `LEADER_KEY=leader:main`. A report with blanks for its keys could not be read. */
const isKeyOfRedis = (name: string, value: string): boolean =>
  /key$/i.test(name) &&
  !/api|access|auth|private|secret|sign|crypt/i.test(name) &&
  /^[a-z][a-z_-]*(:([a-z_-]+|v?\d{1,4}))+$/.test(value);

interface Shape {
  /** Has the groups `name` and `value`. The value stands at the end of the match. */
  pattern: RegExp;
  isSecret(name: string, value: string): boolean;
  suffix?: string;
}

const isLiteral = (_name: string, value: string): boolean => !STANDS_FOR_SOMETHING.test(value);

/** These cannot be taken for anything else, so they count in any text. */
const ANYWHERE: readonly Shape[] = [
  {
    pattern: /(?<name>\b[a-z][a-z\d+]{0,20}):\/\/[^\s/:@"'`]*:(?<value>[^\s/"'`]+)(?=@)/gi,
    // The help writes `redis://user:password@host`.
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
    // As a program prints its environment or its settings.
    pattern: /\b(?<name>[\w-]{1,60})(?:=|\\?["']?[:=] ?\\?["'])(?<value>[^\s"'`\\&,;)]+)/g,
    isSecret: (name, value) =>
      /secret|password|passwd|api.?key|(access|auth).?(key|token)/i.test(name) && isSecretValue(name, value),
  },
];

/** These count only in what the user gives as options, where no key of Redis and no token of a lock is meant. */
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
];

/** The secrets in any text, such as the output of a program. */
export const findSecrets = (text: string): FoundSecret[] => (/[:=]|Bearer/.test(text) ? find(text, ANYWHERE) : []);

/** The secrets in the value of an option, or in a command. */
export const findSecretsInOption = (text: string): FoundSecret[] => find(text, [...IN_OPTIONS, ...ANYWHERE]);

/** In the order of the text. Of two that overlap, the earlier shape counts. */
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
