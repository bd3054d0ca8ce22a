/**
 * Idempotency key headers: the IETF draft's (also Stripe's), then those of PayPal, Mercado Pago, Checkout.com,
 * Chargebee, Azure, Standard Webhooks and Svix.
 */
const HEADERS = [
  "idempotency-key",
  "paypal-request-id",
  "x-idempotency-key",
  "cko-idempotency-key",
  "chargebee-idempotency-key",
  "repeatability-request-id",
  "webhook-id",
  "svix-id",
];

/** Returns a request's idempotency key, if it has one. @param headers with lowercase names */
export const readIdempotencyKey = (
  headers: Readonly<Record<string, string | string[] | undefined>>,
): string | undefined => HEADERS.map((name) => headers[name]?.toString()).find((key) => key !== undefined);
