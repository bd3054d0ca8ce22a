/** The passwords and tokens that this process knows, as patterns that also find their escaped forms. */
const secrets = new Map<string, RegExp>();

/** From now on `blankSecrets` blanks this text. */
export function keepSecret(secret: string | undefined): void {
  if (secret === undefined || secret === "") return;
  const pattern = [...secret].map(spellings).join("");
  secrets.set(secret, new RegExp(ORDINARY.test(secret) ? asCredential(pattern) : pattern, "gu"));
}

/** A password such as `redis` or `1` is also part of other text. Blanks there would spoil the text, and give the password away. */
const ORDINARY = /^(?:[A-Za-z][a-z]{0,9}|\d{1,5}|.{1,3})$/su;

/** Finds a word only where a credential stands: in a URL, or shortly after a word such as "password" or "AUTH". */
function asCredential(word: string): string {
  const label = "(?:[Pp]ass(?:word)?|PASS(?:WORD)?|[Tt]oken|TOKEN|[Ss]ecret|SECRET)";
  const afterLabel = `(?<=${label}(?: is)?[^\\w\\n]{1,6}|\\b(?:auth|AUTH)(?:[^\\w\\n]{1,8}\\w+){0,2}[^\\w\\n]{1,8})`;
  return `(?<=:|%3[Aa])${word}(?=@|%40)|${afterLabel}(?<!-)${word}(?![\\w-]|:\\/\\/)`;
}

/** Removes all known secrets from a text, such as the error of a lock. */
export function blankSecrets(text: string): string {
  let blanked = text;
  for (const pattern of secrets.values()) blanked = blanked.replace(pattern, "***");
  return blanked;
}

/**
 * A pattern for one character: as it is, escaped as in JSON, or encoded as in a URL. An error may quote another error,
 * so the character may be escaped or encoded twice.
 */
function spellings(character: string): string {
  const plain = character.replace(/[\\^$.*+?()[\]{}|/]/u, "\\$&");
  const bytes = [...new TextEncoder().encode(character)].map((byte) => byte.toString(16).padStart(2, "0"));
  const anyCase = (hex: string) => hex.replace(/[a-f]/g, (digit) => `[${digit}${digit.toUpperCase()}]`);
  const patterns = [`\\\\{0,3}${plain}`, bytes.map((hex) => `%(?:25)?${anyCase(hex)}`).join("")];
  if (character === " ") patterns.push("\\+");
  // JSON writes a control character with other letters, such as \n.
  if (character < " ") patterns.push(`\\\\{1,2}${JSON.stringify(character).slice(2, -1)}`);
  return `(?:${patterns.join("|")})`;
}
