/** The header of the IETF's draft and of Stripe, and those of PayPal, Mercado Pago, Checkout.com, Chargebee and Azure. */
const HEADERS = [
  "idempotency-key",
  "paypal-request-id",
  "x-idempotency-key",
  "cko-idempotency-key",
  "chargebee-idempotency-key",
  "repeatability-request-id",
];

/** The key by which a provider carries out a repeated call only once. @param headers with names in small letters */
export const readIdempotencyKey = (
  headers: Readonly<Record<string, string | string[] | undefined>>,
): string | undefined => HEADERS.map((name) => headers[name]?.toString()).find((key) => key !== undefined);
