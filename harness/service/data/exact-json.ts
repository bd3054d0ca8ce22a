/** Matches numbers of 16 or more digits, which a double may round. */
const LONG_NUMBER_PATTERN = /[\d.]{16}/;
const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

/** Whether a value is a number that `parseJsonLossless` has kept as a string, to avoid rounding it. */
export const isLongNumberString = (value: unknown): value is string =>
  typeof value === "string" && /^-?[\d.]{16,}$/.test(value);

/** Like `JSON.parse`, but returns a number as a string of digits if a double would round it. @throws SyntaxError */
export function parseJsonLossless(json: string): unknown {
  if (!LONG_NUMBER_PATTERN.test(json)) return JSON.parse(json);
  return JSON.parse(
    json.replace(STRING_OR_NUMBER, (token) => {
      if (!isLongNumberString(token)) return token;
      // Strip trailing zeros, so that 1.50 and 1.5 compare as equal.
      const digits = token.includes(".") ? token.replace(/\.?0*$/, "") : token;
      const number = Number(digits);
      const isExact = String(number) === digits && Math.abs(number) <= Number.MAX_SAFE_INTEGER;
      return isExact || !isLongNumberString(digits) ? token : `"${digits}"`;
    }),
  );
}
