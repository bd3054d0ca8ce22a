// Redacts credentials that are written into source code. A literal is a credential if its name says so, or if it looks
// randomly generated.
import { hasNoWords, looksGenerated } from "./generated-text.ts";
import { isSecretName, mayNameRedisKey } from "./secret-shapes.ts";
import { redactSecrets } from "./secrets.ts";

const LITERAL = /(?<quote>["'`])(?<value>(?:\\.|(?!\k<quote>).)+)/.source;
const NAMED_LITERALS = [
  // An assignment or a property, even as a fallback: `password: env.PW ?? "hunter2"`.
  /\b(?<name>[\w-]+)(?:["']\]?)?\s*(?::\s*string\s*)?(?:[:=]|\?\?|\|\|)\s*(?:(?<source>[\w.]+)\s*(?:\?\?|\|\|)\s*)?/,
  // A header that is set by a call: `headers.set("X-Api-Key", "abc")`.
  /\.(?:set|append|header|setHeader)\(\s*["'](?<name>[\w-]+)["']\s*,\s*/,
].map(({ source }) => new RegExp(source + LITERAL, "g"));

/**
 * Matches a key that is built from a job's data, or has a namespace: `order-${id}`, `"order-" + id` or `done:orders`.
 */
const BUILT_KEY = /\$\{|#\{|\{\w+\}|^[a-z][a-z_-]*(:|-$)/;

/** Whether a template only joins variables, as a lock's token `${host}:${count}` or `Bearer ${token}` does. */
const onlyJoinsVariables = (value: string): boolean =>
  value.includes("${") && !/\w/.test(value.replace(/^(Bearer|Basic|Token) |\$\{[^"'`}]*\}/gi, ""));

/** Whether a literal with this name is a secret. A plain `key` is assumed to be a Redis key. */
const namesSecret = (name: string, value: string): boolean =>
  name !== "key" &&
  isSecretName(name) &&
  !onlyJoinsVariables(value) &&
  !(mayNameRedisKey(name) && BUILT_KEY.test(value));

/** Matches a base64 line of a PEM key or certificate. */
const BASE64_LINE = /^\s*[A-Za-z\d+/=]{40,}\s*$/;
/** Matches a literal in base64, whose slashes would split it into parts that are too short to be recognized. */
const BASE64_LITERAL = /(?<=["'`])[A-Za-z\d+/]{32,}=*(?=["'`])/g;
/** Matches a possible token with its prefix, such as `sk_live_…`, but not the name of a function that is called. */
const TOKEN = /(?<![\w-])[\w-]{16,}(?![\w(-])/g;

/** Replaces the secrets in one line of source code, in any language, with `***`. */
export function redactSourceLine(line: string): string {
  if (BASE64_LINE.test(line)) return "***";
  let text = redactSecrets(line);
  for (const pattern of NAMED_LITERALS)
    text = text.replace(pattern, (whole, ...rest) => {
      const { name = "", source = "", value = "" } = rest.at(-1) as Record<string, string | undefined>;
      return namesSecret(name, value) || namesSecret(source, value) ? `${whole.slice(0, -value.length)}***` : whole;
    });
  return text
    .replace(BASE64_LITERAL, (literal) => (/[A-Z]/.test(literal) && hasNoWords(literal) ? "***" : literal))
    .replace(TOKEN, (token) => (looksGenerated(token) ? "***" : token));
}
