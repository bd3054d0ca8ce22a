// What Holdfast knows about providers: how each accepts a message, and how it recognizes a repeat. This table drives
// the stubs, the verdict and the advice. Each entry names the source against which it was checked, and claims only the
// routes that this source confirms. Any other route is treated like one of an unknown host.
import { z } from "zod";
import type { ReceivedCall } from "../../contracts/app-scenario.ts";
import type { Row } from "../data/outcome.ts";
import { readFields } from "./calls.ts";
import {
  listAwsEntries,
  makeId,
  makeUuid,
  readAwsAction,
  refuseAsAws,
  refuseAwsEntries,
  rejectExistingObject,
  replyAsAws,
  replyAsOpenAi,
  replyAsPostmark,
  replyAsResend,
  replyAsS3,
  replyAsSlack,
} from "./replies.ts";

/** One way in which a provider recognizes a repeated call. */
export interface KeyRule {
  /**
   * The paths that support the key. By default, all do. It must not match a version, which is a wildcard in a call's
   * name.
   */
  paths?: RegExp;
  /** Whether the call's target supports the key, if its path does not tell. */
  appliesTo?(call: ReceivedCall): boolean;
  read(call: ReceivedCall): unknown;
  /** The fix for a repeated call, as a sentence. */
  advice: string;
  /**
   * True if a key is unique for the whole host, and even errors are replayed, as with Stripe. Otherwise it is unique
   * for an endpoint.
   */
  followsStripe?: boolean;
  /** How long the provider remembers a key. A later repeat takes effect again. */
  windowMs?: number;
  /** The error for a key that comes with other content. Without it, the provider drops that call. */
  rejectChange?(): Response;
  /** The error for a repeat, if the provider does not replay its first response. */
  rejectRepeat?(call: ReceivedCall, first: ReceivedCall): Response | undefined;
  /** The error for a repeat that arrives while the first call is still running. */
  rejectConcurrent?(): Response;
  /** Why the provider rejects this key with status 400. Undefined if the key is valid. */
  explainInvalid?(key: string, call: ReceivedCall): string | undefined;
  /** True if a later call with the key replaces the earlier one. */
  overwrites?: boolean;
}

export interface Provider {
  name: string;
  hosts: RegExp;
  /** Its SMTP servers. They recognize no repeat, unless `mailKey` is set. */
  mailHosts?: readonly string[];
  mailKey?: KeyRule;
  /** The first rule that finds a key applies. */
  keys: readonly KeyRule[];
  /** The paths that are known to recognize no repeat, unless a rule in `keys` applies. */
  keylessPaths?: RegExp;
  /** Whether a POST only reads. */
  isRead?(call: ReceivedCall): boolean;
  reply(call: ReceivedCall): Response;
  /** The reply with status 429 or 503, if the SDK needs a particular one. */
  refuse?(call: ReceivedCall, status: number): Response;
  /** For a batch, the reply with status 200 that lists its last entry as failed. Undefined for any other call. */
  refuseEntries?(call: ReceivedCall): Response | undefined;
}

const json = (body: unknown, status = 200): Response => Response.json(body, { status });
const IN_USE = "Another request with this idempotency key is still in progress.";
const REUSED = "This idempotency key was already used with different parameters.";

/** The error has both Stripe's and Square's fields, so that either SDK recognises it. */
export function rejectReusedKey(): Response {
  const errors = [{ category: "INVALID_REQUEST_ERROR", code: "IDEMPOTENCY_KEY_REUSED", detail: REUSED }];
  return json({ error: { type: "idempotency_error", message: REUSED }, errors }, 400);
}

const refuseAsResend = (name: string, message: string, statusCode: number): Response =>
  json({ name, message, statusCode }, statusCode);

export const RESEND_MAIL_KEY: KeyRule = {
  read: ({ headers }) => headers["resend-idempotency-key"],
  advice: "Add a Resend-Idempotency-Key mail header that names the work.",
};

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const DAY_MS = 24 * HOUR_MS;
const ANY_PATH = /^/;

const limitLength = (max: number) => (key: string) =>
  key.length > max ? `its idempotency key has ${key.length} characters, and at most ${max} are allowed` : undefined;

const readAwsTarget = (call: ReceivedCall): string => String(readFields(call).QueueUrl ?? readFields(call).TopicArn);

const listAwsMessages = (call: ReceivedCall): Row[] => listAwsEntries(call) ?? [readFields(call)];

/** A FIFO queue or topic accepts a message without an id only if it deduplicates by content. */
function readFifoKey(call: ReceivedCall): string | undefined {
  const ids = listAwsMessages(call).map((one) => one.MessageDeduplicationId ?? one.MessageBody ?? one.Message);
  return ids.every(Boolean) ? `${readAwsTarget(call)} ${ids}` : undefined;
}

const AWS = {
  isRead: (call: ReceivedCall) => /^(Get|List|Receive)/.test(readAwsAction(call)),
  reply: replyAsAws,
  refuse: refuseAsAws,
  refuseEntries: refuseAwsEntries,
};

const makeFifoRule = (kind: string): KeyRule => ({
  appliesTo: (call) => readAwsTarget(call).endsWith(".fifo"),
  read: readFifoKey,
  windowMs: 5 * MINUTE_MS,
  explainInvalid: (_, call) =>
    listAwsMessages(call)
      .map(({ MessageDeduplicationId = "" }) => limitLength(128)(String(MessageDeduplicationId)))
      .find(Boolean),
  advice: `Use a FIFO ${kind}, and send a MessageDeduplicationId that names the work. A standard ${kind} recognizes no repeat.`,
});

const STRIPE_HEADER: KeyRule = {
  read: ({ headers }) => headers["idempotency-key"],
  advice: "Send an Idempotency-Key header that names the work.",
  followsStripe: true,
  rejectChange: rejectReusedKey,
};

const makePayPalRule = (paths: RegExp, windowMs: number): KeyRule => ({
  paths,
  windowMs,
  read: ({ headers }) => headers["paypal-request-id"],
  advice: "Send a PayPal-Request-Id header that names the work.",
});

const SQUARE_FIELD: KeyRule = {
  read: (call) => readFields(call).idempotency_key,
  advice: "Send an idempotency_key in the body that names the work.",
  rejectChange: rejectReusedKey,
};

/** The query is omitted, because a signature in it varies. */
const S3_OBJECT: KeyRule = {
  appliesTo: ({ method }) => method !== "POST",
  read: ({ method, url }) => `${method} ${url.split("?", 1)[0]}`,
  advice: "Derive the object's key from the work, so that a repeated PUT overwrites it.",
};

export const PROVIDERS: readonly Provider[] = [
  {
    // https://docs.stripe.com/error-low-level, and the `stripe` package's `MeterEventCreateParams.identifier`.
    name: "Stripe",
    hosts: /^api\.stripe\.com$/,
    keys: [
      {
        paths: /\/billing\/meter_events$/,
        read: (call) => readFields(call).identifier,
        advice: 'Give each meter event an `identifier` that names the work, and treat "already exists" as success.',
        rejectRepeat(call, first) {
          const header = call.headers["idempotency-key"];
          if (header && header === first.headers["idempotency-key"]) return undefined;
          const message = `An event already exists with identifier ${readFields(call).identifier}.`;
          return json({ error: { type: "invalid_request_error", message } }, 400);
        },
      },
      {
        ...STRIPE_HEADER,
        appliesTo: ({ url }) => new URL(url).pathname.startsWith("/v1/"),
        windowMs: DAY_MS,
        explainInvalid: limitLength(255),
        rejectConcurrent: () =>
          json({ error: { type: "invalid_request_error", code: "idempotency_key_in_use", message: IN_USE } }, 409),
      },
      STRIPE_HEADER,
    ],
    reply: (call) => json({ id: makeId(call), status: "succeeded" }),
  },
  {
    // https://resend.com/docs/dashboard/emails/idempotency-keys
    name: "Resend",
    hosts: /^api\.resend\.com$/,
    mailHosts: ["smtp.resend.com"],
    mailKey: RESEND_MAIL_KEY,
    keys: [
      {
        paths: /^\/emails(\/batch)?$/,
        read: ({ headers }) => headers["idempotency-key"],
        advice: "Send an Idempotency-Key header that names the work (in the SDK, idempotencyKey).",
        rejectChange: () => refuseAsResend("invalid_idempotent_request", REUSED, 409),
        rejectConcurrent: () => refuseAsResend("concurrent_idempotent_requests", IN_USE, 409),
        explainInvalid: limitLength(256),
        windowMs: DAY_MS,
      },
    ],
    keylessPaths: ANY_PATH,
    reply: replyAsResend,
    refuse: (_, status) =>
      refuseAsResend(status === 429 ? "rate_limit_exceeded" : "application_error", "Try again later.", status),
  },
  {
    // The `@paypal/paypal-server-sdk` package has the routes with `paypalRequestId`. The Payouts API describes
    // `sender_batch_id`.
    name: "PayPal",
    hosts: /^api(-m)?\.(sandbox\.)?paypal\.com$/,
    keys: [
      makePayPalRule(/\/checkout\/orders(\/[^/]+\/(authorize|capture))?$/, 6 * HOUR_MS),
      makePayPalRule(
        /\/payments\/(authorizations\/[^/]+\/(capture|reauthorize|void)|captures\/[^/]+\/refund)$/,
        45 * DAY_MS,
      ),
      makePayPalRule(/\/billing\/(plans|subscriptions(\/[^/]+\/capture)?)$/, 72 * HOUR_MS),
      makePayPalRule(/\/vault\/(payment|setup)-tokens$/, 3 * HOUR_MS),
      {
        paths: /\/payments\/payouts$/,
        read: (call) => Object(readFields(call).sender_batch_header).sender_batch_id,
        advice: "Send a sender_batch_id that names the work, and treat the error for a known one as success.",
        windowMs: 30 * DAY_MS,
        rejectRepeat() {
          const details = [{ field: "SENDER_BATCH_ID", issue: "A batch with this sender_batch_id already exists." }];
          return json({ name: "USER_BUSINESS_ERROR", details }, 400);
        },
      },
    ],
    keylessPaths: /\/invoicing\//,
    reply: (call) => json({ id: makeId(call), status: "COMPLETED" }, 201),
  },
  {
    // The `square` package: `idempotencyKey`, and the error code IDEMPOTENCY_KEY_REUSED.
    name: "Square",
    hosts: /^connect\.squareup(sandbox)?\.com$/,
    keys: [
      { ...SQUARE_FIELD, paths: /^\/[^/]+\/(payments|refunds)$/, explainInvalid: limitLength(45) },
      { ...SQUARE_FIELD, paths: /^\/[^/]+\/(cards|customers|invoices|orders|subscriptions)$/ },
    ],
    reply(call) {
      const resource = new URL(call.url).pathname.split("/")[2]?.replace(/s$/, "") ?? "payment";
      return json({ [resource]: { id: makeId(call), status: "COMPLETED" } });
    },
  },
  {
    // https://developers.brevo.com/docs/heterogenous-versions-batch-emails. The SDK's example spells the key with a
    // hyphen.
    name: "Brevo",
    hosts: /^api\.(brevo|sendinblue)\.com$/,
    mailHosts: ["smtp-relay.brevo.com"],
    keys: [
      {
        paths: /\/smtp\/email$/,
        read(call) {
          const headers = Object(readFields(call).headers);
          return headers.idempotencyKey ?? headers["Idempotency-Key"];
        },
        windowMs: 30 * MINUTE_MS,
        explainInvalid: (key) => (z.guid().safeParse(key).success ? undefined : "its idempotency key is not a UUID"),
        advice:
          "Put a UUID that is derived from the work in the body's headers.idempotencyKey, and treat the error duplicate_parameter as success.",
        rejectRepeat: () =>
          json({ code: "duplicate_parameter", message: "The idempotency key was already used." }, 400),
      },
    ],
    reply: (call) => json({ messageId: `<${makeId(call)}@smtp-relay.mailin.fr>` }, 201),
  },
  // The `@aws-sdk/client-sqs` and `client-sns` packages: `MessageDeduplicationId`.
  {
    ...AWS,
    name: "SQS",
    hosts: /^sqs\.[\w-]+\.amazonaws\.com$/,
    keys: [makeFifoRule("queue")],
    keylessPaths: ANY_PATH,
  },
  {
    ...AWS,
    name: "SNS",
    hosts: /^sns\.[\w-]+\.amazonaws\.com$/,
    keys: [makeFifoRule("topic")],
    keylessPaths: ANY_PATH,
  },
  {
    // The `@aws-sdk/client-s3` package: `PutObjectCommand`, and its `IfNoneMatch`.
    name: "S3",
    hosts: /(^|\.)s3([.-][\w.-]+)?\.amazonaws\.com$/,
    keys: [
      {
        ...S3_OBJECT,
        appliesTo: ({ method, headers }) => method === "PUT" && headers["if-none-match"] === "*",
        rejectRepeat: rejectExistingObject,
      },
      { ...S3_OBJECT, overwrites: true },
    ],
    keylessPaths: ANY_PATH,
    reply: replyAsS3,
    refuse: refuseAsAws,
  },
  {
    // https://postmarkapp.com/support/article/what-is-an-idempotency-key
    name: "Postmark",
    hosts: /^api\.postmarkapp\.com$/,
    mailHosts: ["smtp.postmarkapp.com"],
    keys: [],
    keylessPaths: ANY_PATH,
    reply: replyAsPostmark,
  },
  // The npm SDKs of the remaining providers have no key for sending a message or running a model.
  {
    name: "SendGrid",
    hosts: /^api\.(eu\.)?sendgrid\.com$/,
    mailHosts: ["smtp.sendgrid.net"],
    keys: [],
    keylessPaths: /\/mail\/send$/,
    reply: (call) => new Response(null, { status: 202, headers: { "x-message-id": makeId(call) } }),
  },
  {
    name: "Mailgun",
    hosts: /^api\.(eu\.)?mailgun\.net$/,
    mailHosts: ["smtp.mailgun.org"],
    keys: [],
    keylessPaths: /\/messages(\.mime)?$/,
    reply: (call) => json({ id: `<${makeUuid(call)}@mailgun.org>`, message: "Queued. Thank you." }),
  },
  { ...AWS, name: "SES", hosts: /^email\.[\w-]+\.amazonaws\.com$/, keys: [], keylessPaths: /^\/$|\/email\/outbound/ },
  {
    name: "Twilio",
    hosts: /^api\.([\w-]+\.[\w-]+\.)?twilio\.com$/,
    keys: [],
    keylessPaths: /\/Messages\.json$/,
    reply: (call) => json({ sid: `SM${makeId(call)}`, status: "queued" }, 201),
  },
  {
    name: "Slack",
    hosts: /^(hooks\.|www\.)?slack\.com$/,
    keys: [],
    keylessPaths: /^\/(services\/|api\/chat\.postMessage$)/,
    isRead: ({ url }) => /\.(list|info|history|replies|members|lookupByEmail|test|get)$/.test(new URL(url).pathname),
    reply: replyAsSlack,
  },
  {
    name: "Firebase",
    hosts: /^fcm\.googleapis\.com$/,
    keys: [],
    keylessPaths: /\/messages:send$/,
    reply: (call) => json({ name: `projects/stub/messages/${makeId(call)}` }),
  },
  {
    name: "OpenAI",
    hosts: /^api\.openai\.com$/,
    keys: [],
    keylessPaths: /\/(completions|responses|embeddings)$/,
    reply: replyAsOpenAi,
  },
];

export const findProvider = (host: string): Provider | undefined =>
  PROVIDERS.find(({ hosts, mailHosts }) => hosts.test(host) || mailHosts?.includes(host));

export const listKeyRules = ({ keys }: Provider, path: string): KeyRule[] =>
  keys.filter(({ paths }) => paths?.test(path) ?? true);
