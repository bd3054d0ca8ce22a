import { expect, test } from "vitest";
import { adviseOnRepeat, suggestReadOnly } from "../../../harness/service/providers/advice.ts";
import { ANY_MAIL_HOST, ANY_WEB_HOST } from "../../../harness/service/providers/default-stub.ts";
import { Stubs } from "../../../harness/service/providers/stubs.ts";

function openStubs(services = {}) {
  const stubs = new Stubs({ services, hasDefaultStubs: true }, undefined);
  stubs.begin({});
  const send = (url, headers = {}, body = "{}", method = "POST") => {
    const { host } = new URL(`http://${url}`);
    return stubs.answer(
      host in services ? host : ANY_WEB_HOST,
      new Request(`http://${url}`, { method, headers, body }),
    );
  };
  return { stubs, send, listCalls: () => Object.values(stubs.listCalls()).flatMap(({ rows }) => rows) };
}

const KEY = { "idempotency-key": "k" };
const FORM = { "content-type": "application/x-www-form-urlencoded" };
const SNS_BATCH =
  "Action=PublishBatch&TopicArn=orders.fifo&PublishBatchRequestEntries.member.1.MessageDeduplicationId=k";
const toSqs = (queue) => JSON.stringify({ QueueUrl: queue, MessageBody: "a", MessageDeduplicationId: "k" });

test.each([
  ["api.resend.com/emails", KEY, "{}", 1, 200, []],
  ["api.resend.com/contacts", KEY, "{}", 2, 200, []],
  ["api.postmarkapp.com/email", KEY, "{}", 2, 200, []],
  ["api.sendgrid.com/v3/mail/send", KEY, "{}", 2, 202, []],
  ["api-m.paypal.com/v2/checkout/orders", KEY, "{}", 2, 201, []],
  ["api-m.paypal.com/v2/checkout/orders", { "paypal-request-id": "k" }, "{}", 1, 201, []],
  ["connect.squareup.com/v2/payments", {}, '{"idempotency_key":"k"}', 1, 200, []],
  ["api.stripe.com/v1/billing/meter_events", {}, '{"identifier":"k"}', 1, 400, []],
  ["api.stripe.com/v1/billing/meter_events", KEY, '{"identifier":"k"}', 1, 200, []],
  [
    "api.brevo.com/v3/smtp/email",
    {},
    '{"headers":{"idempotencyKey":"3f2b8c1e-0000-4000-8000-000000000001"}}',
    1,
    400,
    [],
  ],
  ["sqs.us-east-1.amazonaws.com/", {}, toSqs("orders"), 2, 200, []],
  ["sqs.us-east-1.amazonaws.com/", {}, toSqs("orders.fifo"), 1, 200, []],
  ["api-m.paypal.com/v2/invoicing/invoices/I1/payments", { "paypal-request-id": "k" }, "{}", 2, 201, []],
  ["api-m.paypal.com/v1/customer/disputes", { "paypal-request-id": "k" }, "{}", 1, 201, ["api-m.paypal.com"]],
  ["api-m.paypal.com/v1/payments/payouts", {}, '{"sender_batch_header":{"sender_batch_id":"k"}}', 1, 400, []],
  ["connect.squareup.com/v2/payments", {}, `{"idempotency_key":"${"k".repeat(45)}"}`, 1, 200, []],
  ["connect.squareup.com/v2/payments", {}, `{"idempotency_key":"${"k".repeat(46)}"}`, 0, 400, []],
  ["api.brevo.com/v3/smtp/email", {}, '{"headers":{"idempotencyKey":"k"}}', 0, 400, []],
  ["sns.us-east-1.amazonaws.com/", FORM, SNS_BATCH, 1, 200, []],
  ["mail.example/send", KEY, "{}", 1, 200, ["mail.example"]],
])("a repeat to %s with %j and %s counts as %i", async (url, headers, body, count, status, assumedHosts) => {
  const { stubs, send, listCalls } = openStubs();
  await send(url, headers, body);
  expect((await send(url, headers, body)).status).toBe(status);
  expect(listCalls()).toHaveLength(count);
  expect(stubs.listAssumedIdempotent()).toEqual(assumedHosts);
});

test("Resend rejects a key with other content", async () => {
  const { stubs, send } = openStubs();
  await send("api.resend.com/emails", KEY, '{"at":1}');
  expect((await send("api.resend.com/emails", KEY, '{"at":2}')).status).toBe(409);
  expect(stubs.listReusedKeys()).toEqual(["POST api.resend.com/emails"]);
});

test("a declared key overrides the table, and needs no reply of its own", async () => {
  const { stubs, send, listCalls } = openStubs({ "api.postmarkapp.com": { idempotencyKey: ({ body }) => body } });
  await send("api.postmarkapp.com/email");
  expect(await (await send("api.postmarkapp.com/email")).json()).toMatchObject({ ErrorCode: 0 });
  expect([listCalls().length, stubs.listAssumedIdempotent()]).toEqual([1, []]);
});

test.each([
  ["api.resend.com/emails", {}, "{}", true],
  ["api.postmarkapp.com/email", {}, "{}", false],
  ["mail.example/send", {}, "{}", false],
  ["sqs.us-east-1.amazonaws.com/", {}, toSqs("orders"), false],
  ["pay.example/charges", { "pay.example": { idempotencyKey: ({ headers }) => headers.key } }, "{}", true],
  ["api.resend.com/emails", { "api.resend.com": { idempotencyKey: () => undefined } }, "{}", false],
])("whether %s is known to have keys (%#)", async (url, services, body, expected) => {
  const { stubs, send } = openStubs(services);
  await send(url, {}, body);
  expect(Object.values(stubs.listCalls())[0].acceptsKeys).toBe(expected);
});

test("S3 rejects a second PUT that may only create its object", async () => {
  const { send } = openStubs();
  const put = async () => (await send("files.s3.amazonaws.com/a", { "if-none-match": "*" }, "a", "PUT")).status;
  expect([await put(), await put()]).toEqual([200, 412]);
});

test("the last PUT counts", async () => {
  const { send, listCalls } = openStubs();
  for (const status of ["running", "done"]) await send("jobs.example/1", {}, status, "PUT");
  expect(listCalls()).toEqual([{ path: "/1", body: "done" }]);
});

test("different messages get different ids", async () => {
  const { send } = openStubs();
  const ids = [];
  for (const body of ["1", "2", "1"]) ids.push((await (await send("api.resend.com/emails", {}, body)).json()).id);
  expect(ids.map((id) => ids.indexOf(id))).toEqual([0, 1, 0]);
});

test.each([
  ["smtp.resend.com", 1, 0],
  ["smtp.sendgrid.net", 2, 0],
  [ANY_MAIL_HOST, 1, 1],
  ["smtp.acme.example", 1, 0],
])("a keyed mail that is sent twice through %s counts as %i", async (host, count, conditions) => {
  const { stubs, listCalls } = openStubs({ "smtp.acme.example": { answer: "smtp", idempotencyKey: () => "k" } });
  const mail = { url: "mailto:ann@example.com", method: "MAIL", headers: { "resend-idempotency-key": "k" }, body: "" };
  for (const copy of [mail, { ...mail }]) stubs.openMailbox(host).add(copy);
  await new Promise(setImmediate);
  expect([stubs.isMailHost(host), listCalls().length, stubs.listAssumedIdempotent().length]).toEqual([
    true,
    count,
    conditions,
  ]);
});

test.each([
  ["POST api.resend.com/emails", /^Send an Idempotency-Key/, 0],
  ["POST api.postmarkapp.com/email", /^Postmark has no idempotency key.*marker/, 0],
  ["POST api-m.paypal.com/v2/checkout/orders", /PayPal-Request-Id/, 0],
  ["POST api.openai.com/v1/embeddings", /marker/, 1],
  ["POST search.example/_search", /^If search.example honours.*marker/, 1],
  ["mail", /marker.*Resend-Idempotency-Key/, 0],
])("the advice on %s comes from the table", (call, advice, readHints) => {
  expect(adviseOnRepeat(call)).toMatch(advice);
  expect(suggestReadOnly([call])).toHaveLength(readHints);
});
