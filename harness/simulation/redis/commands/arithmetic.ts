import { fail, parseBigInteger, parseFloatOf } from "./command.ts";

/** @throws ErrorReply if the text is not an integer, or the sum does not fit into 64 bits */
export function addIntegers(text: string, by: bigint, notInteger?: string): bigint {
  const sum = parseBigInteger(text, notInteger) + by;
  return sum === BigInt.asIntN(64, sum) ? sum : fail("increment or decrement would overflow");
}

export const parseFloatOrFail = (text: string, error = "value is not a valid float"): number =>
  parseFloatOf(text) ?? fail(error);

/**
 * The number of fractional bits in the fixed-point arithmetic for INCRBYFLOAT. It far exceeds the 17 decimals that
 * Redis prints.
 */
const PLACES = 256n;

/**
 * Adds as INCRBYFLOAT does on x86: with a mantissa of 64 bits, so that 0.1 + 0.2 is 0.3. Both texts must be numbers.
 */
export function addFloats(a: string, b: string): string {
  if (!Number.isFinite(parseFloatOrFail(a) + parseFloatOrFail(b))) fail("increment would produce NaN or Infinity");
  const sum = toMantissa(toFixedPoint(a) + toFixedPoint(b));
  const digits = String(shiftRounded((sum < 0n ? -sum : sum) * 10n ** 17n, PLACES)).padStart(18, "0");
  const text = `${digits.slice(0, -17)}.${digits.slice(-17)}`.replace(/\.?0*$/, "");
  return sum < 0n && text !== "0" ? `-${text}` : text;
}

function toFixedPoint(text: string): bigint {
  if (Number(text) === 0) return 0n;
  const [, whole = text, fraction = "", exponent = "0"] = /^([+-]?\d*)\.?(\d*)(?:e(.*))?$/i.exec(text) ?? [];
  const power = BigInt(Number(exponent) - fraction.length);
  const digits = BigInt(whole + fraction) << PLACES;
  return toMantissa(power < 0n ? digits / 10n ** -power : digits * 10n ** power);
}

function toMantissa(value: bigint): bigint {
  if (value < 0n) return -toMantissa(-value);
  const surplus = BigInt(value.toString(2).length - 64);
  return surplus <= 0n ? value : shiftRounded(value, surplus) << surplus;
}

/** Divides `value` by 2 ** `bits`, rounding half to even. */
const shiftRounded = (value: bigint, bits: bigint) =>
  (value + (1n << (bits - 1n)) - 1n + ((value >> bits) & 1n)) >> bits;
