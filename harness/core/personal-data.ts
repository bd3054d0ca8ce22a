// Recognises what is plainly personal in a program's data, because reports are published as CI artifacts.
import { createHash } from "node:crypto";

const EMAIL = /(?<![\w.+-]|:\/\/[^\s/]{0,200})[\w.+-]{1,64}@(?:[a-z\d-]{1,63}\.){1,8}[a-z]{2,24}\b/gi;
/** The domains that RFC 2606 reserves for examples and tests. */
const RESERVED_DOMAIN = /[@.](example\.(com|net|org)|example|test|invalid|localhost)$/i;
/** The numbers of Visa, Mastercard, American Express and Discover, in groups or not. */
const CARD =
  /(?<![\w.-])(?:(?:4\d{3}|5[1-5]\d\d|2[2-7]\d\d|6011|65\d\d)(?:[ -]?\d{4}){3}|3[47]\d\d[ -]?\d{6}[ -]?\d{5})(?![\w-]|\.\d)/g;
const IBAN = /\b[A-Z]{2}\d\d(?: ?[A-Z\d]{4}){2,7}(?: ?[A-Z\d]{1,3})?\b/g;

function passesLuhnCheck(number: string): boolean {
  const digits = [...number.replace(/\D/g, "")].reverse().map(Number);
  const weighted = digits.map((digit, at) => (at % 2 === 0 ? digit : 2 * digit - (digit > 4 ? 9 : 0)));
  return weighted.reduce((sum, digit) => sum + digit) % 10 === 0;
}

/**
 * ISO 13616: with its first four characters moved to the end, and letters as numbers, an IBAN leaves 1 when divided by
 * 97.
 */
function passesIbanCheck(iban: string): boolean {
  const compact = iban.replaceAll(" ", "");
  const digits = [...(compact.slice(4) + compact.slice(0, 4))].map((character) => Number.parseInt(character, 36));
  return BigInt(digits.join("")) % 97n === 1n;
}

/** The email addresses, card numbers and IBANs in a text. */
export const findPersonalData = (text: string): string[] => [
  ...(text.includes("@") ? (text.match(EMAIL) ?? []) : []).filter((email) => !RESERVED_DOMAIN.test(email)),
  ...(text.match(CARD) ?? []).filter(passesLuhnCheck),
  ...(text.match(IBAN) ?? []).filter(passesIbanCheck),
];

/** Hides a value that `findPersonalData` has found, but keeps enough to tell two values apart. */
export function maskPersonalData(value: string): string {
  if (!value.includes("@")) return `***${value.replace(/[ -]/g, "").slice(-4)}`;
  return `${value[0]}***${createHash("sha256").update(value).digest("hex").slice(0, 4)}@***`;
}
