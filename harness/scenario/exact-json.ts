/** Matches numbers of 16 or more digits, which a double may round. */
const MAY_BE_ROUNDED = /[\d.]{16}/;
const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

/** True for a number that `parseExactly` has kept as a text. */
export const isLongNumber = (value: unknown): value is string =>
  typeof value === "string" && /^-?[\d.]{16,}$/.test(value);

/** As `JSON.parse`, but a number that a double would round stays the text of its digits. @throws SyntaxError */
export function parseExactly(json: string): unknown {
  if (!MAY_BE_ROUNDED.test(json)) return JSON.parse(json);
  return JSON.parse(
    json.replace(STRING_OR_NUMBER, (token) => {
      if (!isLongNumber(token)) return token;
      // Strip trailing zeros, so that 1.50 and 1.5 compare as equal.
      const digits = token.includes(".") ? token.replace(/\.?0*$/, "") : token;
      const number = Number(digits);
      const isExact = String(number) === digits && Math.abs(number) <= Number.MAX_SAFE_INTEGER;
      return isExact || !isLongNumber(digits) ? token : `"${digits}"`;
    }),
  );
}
