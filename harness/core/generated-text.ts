// Recognizes text that a machine generated at random, such as an API key. It needs no list of providers or names.
// It suits settings and source code. A run's data is full of ids and lock tokens that look the same, and reports need
// those.

const UUID = /[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}/i;
const MIN_RANDOM_LENGTH = 16;
/**
 * The words of an identifier average more letters than this. Random letters and digits change their case or kind more
 * often.
 */
const MIN_MEAN_WORD_LENGTH = 3.5;

export function hasNoWords(text: string): boolean {
  const words = text.match(/[A-Z]?[a-z]+|[A-Z]+(?![a-z])|\d+/g) ?? [];
  return words.join("").length < MIN_MEAN_WORD_LENGTH * words.length;
}

/** Whether text is an identifier in camel case, whose words may be short: `isIdInUseByMyJob` or `convertV1ToV2`. */
const isCamelCase = (text: string): boolean => /^[a-z]*([A-Z][a-z]+|V\d)+([A-Z]{1,4}|\d+)?$/.test(text);

/** Whether text mixes letters with several numbers, as hexadecimal does, or mixes both cases without forming words. */
const isRandom = (text: string): boolean =>
  text.length >= MIN_RANDOM_LENGTH &&
  !isCamelCase(text) &&
  (/\d[a-z]+\d/i.test(text) || (/[a-z]/.test(text) && /[A-Z]/.test(text) && hasNoWords(text)));

/** Whether a token is a UUID, has a random part after a prefix, or is base64url, whose `_` and `-` can be anywhere. */
export const looksGenerated = (token: string): boolean =>
  UUID.test(token) || token.split(/[_-]/).some(isRandom) || (/[a-z][A-Z]{2}/.test(token) && isRandom(token));

/** Whether a token has more letters or digits in a row than a word has. */
const isLong = (token: string): boolean =>
  token.split(/[_-]/).some((part) => part.length >= 20 && !(isCamelCase(part) && !hasNoWords(part)));

/** Matches each place where letters and digits alternate, or where a capital follows a small letter. */
const CHANGE_OF_KIND = /(?=[a-z][A-Z]|[A-Za-z]\d|\d[A-Za-z])/g;

/** Whether a whole value looks like a generated password, which may be short and contain punctuation: `Xk9#mP2$vL`. */
function isGeneratedPassword(value: string): boolean {
  const changes = value.match(CHANGE_OF_KIND)?.length ?? 0;
  return /^\S{10,}$/.test(value) && !isCamelCase(value) && changes >= Math.max(4, value.length / 6);
}

/** Matches a file's path, whose folders often have generated names. A key in base64 can start with a slash, too. */
const PATH = /(?<![^\s=:,;"'])(?:file:\/\/)?(?:\/(?:[a-z_]+|[A-Z][a-z]+)|\.{1,2}|~)\/[^\s:,;"']*/g;
/** Matches the part of a URL that names the server, and a password before it, which has its own rule. */
const SERVER = /\b[a-z][a-z\d+]{0,20}:\/\/(?:(?<user>[^\s/:@]*)(?::[^\s,]*)?@)?[^\s/?#,"']*/gi;

/** The long or random-looking parts of a setting's value. Paths and host names do not count. */
export function findGeneratedParts(value: string): string[] {
  const rest = value.replace(PATH, " ").replace(SERVER, "$<user> ");
  const tokens = rest.match(/[\w-]{16,}/g)?.filter((token) => looksGenerated(token) || isLong(token)) ?? [];
  return tokens.length === 0 && rest === value && isGeneratedPassword(value) ? [value] : tokens;
}

/** Shorter pieces of a secret could match unrelated text. */
export const PIECE_LENGTH = 10;

/** Every piece of a secret's random characters by which it can be recognized when it is cut short. */
export function listRandomPieces(secret: string): string[] {
  const runs = findGeneratedParts(secret).flatMap((part) =>
    /[a-z][A-Z]{2}/.test(part) || UUID.test(part) ? part : part.split(/[_-]/).filter(looksGenerated),
  );
  return runs
    .flatMap((run) =>
      Array.from({ length: run.length - PIECE_LENGTH + 1 }, (_, at) => run.slice(at, at + PIECE_LENGTH)),
    )
    .filter((piece) => piece.search(CHANGE_OF_KIND) >= 0);
}
