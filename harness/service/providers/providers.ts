// What Holdfast knows about providers: how each accepts a message, and how it recognizes a repeat. This table drives the stubs, the
// verdict and the advice. Each entry names the source against which it was checked.
import type { ReceivedCall } from "../../contracts/app-scenario.ts";
import { readFields } from "./calls.ts";
import {
  listItems,
  makeId,
  makeUuid,
  readAwsAction,
  refuseAsAws,
  replyAsAws,
  replyAsOpenAi,
  replyAsPostmark,
  replyAsResend,
  replyAsS3,
  replyAsSlack,
  replyAsSqs,
} from "./replies.ts";

/** One way in which a provider recognizes a repeated call. */
export interface KeyRule {
  /** The paths that support the key. By default, all do. It must not match a version, which is a wildcard in a call's name. */
  paths?: RegExp;
  /** Whether the call's target supports the key, if its path does not tell. */
  appliesTo?(call: ReceivedCall): boolean;
  read(call: ReceivedCall): unknown;
  /** The fix for a repeated call, as a sentence. */
  advice: string;
  /** True if a key is unique for the whole host, and even errors are replayed, as with Stripe. Otherwise it is unique for an endpoint. */
  followsStripe?: boolean;
  /** How long the provider remembers a key. A later repeat takes effect again. */
  windowMs?: number;
  /** The error for a key that comes with other content. Without it, the provider drops that call. */
  rejectChange?(): Response;
  /** The error for a repeat, if the provider does not replay its first response. */
  rejectRepeat?(call: ReceivedCall, first: ReceivedCall): Response | undefined;
  /** True if a later call with the key replaces the earlier one. */
  overwrites?: boolean;
}

export interface Provider {
  name: string;
  hosts: RegExp;
  /** Its SMTP servers. They recognize no repeat, unless `mailKey` is set. */
  mailHosts?: readonly string[];
  mailKey?: KeyRule;
  /** The first rule that finds a key applies. An empty list means that the provider's docs and SDK offer no key for sending. */
  keys: readonly KeyRule[];
  /** Whether a POST only reads. */
  isRead?(call: ReceivedCall): boolean;
  reply(call: ReceivedCall): Response;
  /** The reply with status 429 or 503, if the SDK needs a particular one. */
  refuse?(call: ReceivedCall, status: number): Response;
}

const json = (body: unknown, status = 200): Response => Response.json(body, { status });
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

const readAwsTarget = (call: ReceivedCall): string => String(readFields(call).QueueUrl ?? readFields(call).TopicArn);

/** A FIFO queue or topic accepts a message without an id only if it deduplicates by content. */
function readFifoKey(call: ReceivedCall): string | undefined {
  const fields = readFields(call);
  const ids = (fields.Entries ? listItems(fields.Entries) : [fields]).map(
    (message) => message.MessageDeduplicationId ?? message.MessageBody ?? message.Message,
  );
  return ids.every(Boolean) ? `${readAwsTarget(call)} ${ids}` : undefined;
}

const AWS = {
  isRead: (call: ReceivedCall) => /^(Get|List|Receive)/.test(readAwsAction(call)),
  reply: (call: ReceivedCall) => replyAsAws(call),
  refuse: refuseAsAws,
};

const makeFifoRule = (kind: string): KeyRule => ({
  appliesTo: (call) => readAwsTarget(call).endsWith(".fifo"),
  read: readFifoKey,
  windowMs: 5 * MINUTE_MS,
  advice: `Use a FIFO ${kind}, and send a MessageDeduplicationId that names the work. A standard ${kind} recognizes no repeat.`,
});

export const PROVIDERS: readonly Provider[] = [
  {
    // The `stripe` package: `RequestOptions.idempotencyKey`, and `MeterEventCreateParams.identifier`.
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
        read: ({ headers }) => headers["idempotency-key"],
        advice: "Stripe's SDK adds a random key, so send an Idempotency-Key header that names the work.",
        followsStripe: true,
        rejectChange: rejectReusedKey,
      },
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
      },
    ],
    reply: replyAsResend,
    refuse: (_, status) =>
      refuseAsResend(status === 429 ? "rate_limit_exceeded" : "application_error", "Try again later.", status),
  },
  {
    // The `@paypal/paypal-server-sdk` package: `paypalRequestId`.
    name: "PayPal",
    hosts: /^api(-m)?\.(sandbox\.)?paypal\.com$/,
    keys: [
      {
        read: ({ headers }) => headers["paypal-request-id"],
        advice: "Send a PayPal-Request-Id header that names the work.",
      },
    ],
    reply: (call) => json({ id: makeId(call), status: "COMPLETED" }, 201),
  },
  {
    // The `square` package: `idempotencyKey`, and the error code IDEMPOTENCY_KEY_REUSED.
    name: "Square",
    hosts: /^connect\.squareup(sandbox)?\.com$/,
    keys: [
      {
        read: (call) => readFields(call).idempotency_key,
        advice: "Send an idempotency_key in the body that names the work.",
        rejectChange: rejectReusedKey,
      },
    ],
    reply(call) {
      const resource = new URL(call.url).pathname.split("/")[2]?.replace(/s$/, "") ?? "payment";
      return json({ [resource]: { id: makeId(call), status: "COMPLETED" } });
    },
  },
  {
    // https://developers.brevo.com/docs/heterogenous-versions-batch-emails. The SDK's example spells the key with a hyphen.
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
        advice:
          "Put a UUID that is derived from the work in the body's headers.idempotencyKey, and treat the error duplicate_parameter as success.",
        rejectRepeat: () =>
          json({ code: "duplicate_parameter", message: "The idempotency key was already used." }, 400),
      },
    ],
    reply: (call) => json({ messageId: `<${makeId(call)}@smtp-relay.mailin.fr>` }, 201),
  },
  // The `@aws-sdk/client-sqs` and `client-sns` packages: `MessageDeduplicationId`.
  { ...AWS, name: "SQS", hosts: /^sqs\.[\w-]+\.amazonaws\.com$/, keys: [makeFifoRule("queue")], reply: replyAsSqs },
  { ...AWS, name: "SNS", hosts: /^sns\.[\w-]+\.amazonaws\.com$/, keys: [makeFifoRule("topic")] },
  {
    // The `@aws-sdk/client-s3` package: `PutObjectCommand`. The query is omitted, because a signature in it varies.
    name: "S3",
    hosts: /(^|\.)s3([.-][\w.-]+)?\.amazonaws\.com$/,
    keys: [
      {
        appliesTo: ({ method }) => method !== "POST",
        read: ({ method, url }) => `${method} ${url.split("?", 1)[0]}`,
        advice: "Derive the object's key from the work, so that a repeated PUT overwrites it.",
        overwrites: true,
      },
    ],
    reply: replyAsS3,
    refuse: refuseAsAws,
  },
  {
    // https://postmarkapp.com/support/article/what-is-an-idempotency-key
    name: "Postmark",
    hosts: /^api\.postmarkapp\.com$/,
    mailHosts: ["smtp.postmarkapp.com"],
    keys: [],
    reply: replyAsPostmark,
  },
  // The npm SDKs of the remaining providers have no key for sending a message or running a model.
  {
    name: "SendGrid",
    hosts: /^api\.(eu\.)?sendgrid\.com$/,
    mailHosts: ["smtp.sendgrid.net"],
    keys: [],
    reply: (call) => new Response(null, { status: 202, headers: { "x-message-id": makeId(call) } }),
  },
  {
    name: "Mailgun",
    hosts: /^api\.(eu\.)?mailgun\.net$/,
    mailHosts: ["smtp.mailgun.org"],
    keys: [],
    reply: (call) => json({ id: `<${makeUuid(call)}@mailgun.org>`, message: "Queued. Thank you." }),
  },
  { ...AWS, name: "SES", hosts: /^email\.[\w-]+\.amazonaws\.com$/, keys: [] },
  {
    name: "Twilio",
    hosts: /^api\.([\w-]+\.[\w-]+\.)?twilio\.com$/,
    keys: [],
    reply: (call) => json({ sid: `SM${makeId(call)}`, status: "queued" }, 201),
  },
  {
    name: "Slack",
    hosts: /^(hooks\.|www\.)?slack\.com$/,
    keys: [],
    isRead: ({ url }) => /\.(list|info|history|replies|members|lookupByEmail|test|get)$/.test(new URL(url).pathname),
    reply: replyAsSlack,
  },
  {
    name: "Firebase",
    hosts: /^fcm\.googleapis\.com$/,
    keys: [],
    reply: (call) => json({ name: `projects/stub/messages/${makeId(call)}` }),
  },
  { name: "OpenAI", hosts: /^api\.openai\.com$/, keys: [], reply: replyAsOpenAi },
];

export const findProvider = (host: string): Provider | undefined =>
  PROVIDERS.find(({ hosts, mailHosts }) => hosts.test(host) || mailHosts?.includes(host));

export const listKeyRules = ({ keys }: Provider, path: string): KeyRule[] =>
  keys.filter(({ paths }) => paths?.test(path) ?? true);
