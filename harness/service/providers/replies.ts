// The replies of providers whose SDKs need more than a JSON object with an id. test/app/provider-sdks.test.ts
// gives each to its SDK.
import { createHash } from "node:crypto";
import type { ReceivedCall } from "../../contracts/app-scenario.ts";
import type { Row } from "../data/outcome.ts";
import { readBody, readContent, readFields } from "./calls.ts";

const md5 = (text: string): string => createHash("md5").update(text).digest("hex");

/**
 * A message id of 32 hex digits. It depends only on the content and key, so that stored copies are equal between runs,
 * and differ between jobs.
 */
export const makeId = (call: ReceivedCall, index = 0): string =>
  md5(JSON.stringify([readContent(call), call.headers["idempotency-key"], index]));

export const makeUuid = (call: ReceivedCall, index = 0): string =>
  makeId(call, index).replace(/(.{8})(.{4}).(.{3}).(.{3})/, "$1-$2-4$3-8$4-");

const readPath = ({ url }: ReceivedCall): string => new URL(url).pathname;

export const listItems = (value: unknown): Row[] => (Array.isArray(value) ? value.map(Object) : []);

const toXml = (text: string, status = 200): Response =>
  new Response(text, { status, headers: { "content-type": "text/xml" } });

/** The operation of an AWS call in the JSON protocol or the query protocol. */
export const readAwsAction = (call: ReceivedCall): string =>
  call.headers["x-amz-target"]?.split(".").at(-1) ?? String(readFields(call).Action ?? "");

export const AWS_ENTRY_FIELD = /^\w+RequestEntr(?:y|ies\.member)\.(\d\d?)\.(.+)$/;

/**
 * The entries of an SQS or SNS batch, which the query protocol numbers in the names of its fields. Undefined for any
 * other call.
 */
export function listAwsEntries(call: ReceivedCall): Row[] | undefined {
  if (!/^(SendMessage|Publish)Batch$/.test(readAwsAction(call))) return undefined;
  const entries = listItems(readFields(call).Entries);
  for (const [name, value] of Object.entries(readFields(call))) {
    const [, number, field] = AWS_ENTRY_FIELD.exec(name) ?? [];
    if (field) entries[Number(number) - 1] = { ...entries[Number(number) - 1], [field]: value };
  }
  return entries.filter(Boolean);
}

const toXmlFields = (fields: Row): string =>
  Object.entries(fields)
    .map(([name, value]) => `<${name}>${value}</${name}>`)
    .join("");

/** The query protocol of AWS expects XML that is named after the action. */
const wrapAwsResult = (action: string, result: string): Response =>
  toXml(`<${action}Response><${action}Result>${result}</${action}Result></${action}Response>`);

function replyToAwsBatch(call: ReceivedCall, Successful: readonly Row[], Failed: readonly Row[]): Response {
  const action = readFields(call).Action;
  if (typeof action !== "string") return Response.json({ Successful, Failed });
  const list = (tag: string, entries: readonly Row[]) =>
    entries.map((one) => toXmlFields({ [tag]: toXmlFields(one) })).join("");
  return wrapAwsResult(
    action,
    action === "PublishBatch"
      ? toXmlFields({ Successful: list("member", Successful), Failed: list("member", Failed) })
      : list("SendMessageBatchResultEntry", Successful) + list("BatchResultErrorEntry", Failed),
  );
}

/** SQS clients verify the digest of each message. */
const acceptAwsMessage = (call: ReceivedCall, { MessageBody }: Row, index = 0): Row => ({
  MessageId: makeUuid(call, index),
  ...(MessageBody !== undefined && { MD5OfMessageBody: md5(String(MessageBody)) }),
});

const acceptAwsEntries = (call: ReceivedCall): Row[] | undefined =>
  listAwsEntries(call)?.map((entry, index) => ({ Id: entry.Id, ...acceptAwsMessage(call, entry, index) }));

export function replyAsAws(call: ReceivedCall): Response {
  const fields = readFields(call);
  const entries = acceptAwsEntries(call);
  if (entries) return replyToAwsBatch(call, entries, []);
  if (typeof fields.Action === "string")
    return wrapAwsResult(fields.Action, toXmlFields(acceptAwsMessage(call, fields)));
  const QueueUrl = fields.QueueName && `https://${new URL(call.url).host}/000000000000/${fields.QueueName}`;
  return Response.json({ ...acceptAwsMessage(call, fields), QueueUrl });
}

/** Accepts all entries but the last. */
export function refuseAwsEntries(call: ReceivedCall): Response | undefined {
  const accepted = acceptAwsEntries(call);
  const failed = accepted?.splice(-1).map(({ Id }) => ({ Id, Code: "InternalError", SenderFault: false }));
  return failed && replyToAwsBatch(call, accepted!, failed);
}

export function refuseAsAws(call: ReceivedCall, status: number): Response {
  const [code, message] =
    status === 429 ? ["ThrottlingException", "Rate exceeded"] : ["ServiceUnavailable", "Try later"];
  if (call.headers["content-type"]?.includes("json") && call.method === "POST")
    return Response.json({ __type: code, message }, { status });
  const error = `<Error><Code>${code}</Code><Message>${message}</Message></Error>`;
  return toXml(readAwsAction(call) ? `<ErrorResponse>${error}</ErrorResponse>` : error, status);
}

export const rejectExistingObject = (): Response =>
  toXml("<Error><Code>PreconditionFailed</Code><Message>The object already exists</Message></Error>", 412);

export const replyAsS3 = ({ body }: ReceivedCall): Response =>
  new Response(null, { headers: { etag: `"${md5(body)}"` } });

export const replyAsResend = (call: ReceivedCall): Response =>
  Response.json(
    readPath(call).endsWith("/batch")
      ? { data: listItems(readBody(call)).map((_, index) => ({ id: makeUuid(call, index) })) }
      : { id: makeUuid(call) },
  );

export function replyAsPostmark(call: ReceivedCall): Response {
  const body = readBody(call);
  const accept = ({ To }: Row, index = 0) => ({
    To,
    MessageID: makeUuid(call, index),
    ErrorCode: 0,
    Message: "OK",
    SubmittedAt: "2026-01-01T00:00:00Z",
  });
  const isBatch = readPath(call).includes("/batch");
  return Response.json(isBatch ? listItems(readFields(call).Messages ?? body).map(accept) : accept(Object(body)));
}

export const replyAsSlack = (call: ReceivedCall): Response =>
  new URL(call.url).hostname.startsWith("hooks.")
    ? new Response("ok")
    : Response.json({
        ok: true,
        channel: readFields(call).channel,
        ts: `1700000000.${String(Number.parseInt(makeId(call).slice(0, 4), 16)).padStart(6, "0")}`,
      });

const EMBEDDING_DIMENSIONS = 1_536;

export function replyAsOpenAi(call: ReceivedCall): Response {
  const { model, input, dimensions = EMBEDDING_DIMENSIONS, encoding_format: encoding } = readFields(call);
  const text = /"type": ?"json_(object|schema)"/.test(call.body) ? "{}" : "stub";
  const usage = { prompt_tokens: 1, completion_tokens: 1, input_tokens: 1, output_tokens: 1, total_tokens: 2 };
  const common = { id: makeId(call), model, usage };
  if (readPath(call).endsWith("/embeddings")) {
    const vector = new Float32Array(Number(dimensions)).fill(0.5);
    const embedding = encoding === "base64" ? Buffer.from(vector.buffer).toString("base64") : [...vector];
    const data = [input].flat().map((_, index) => ({ object: "embedding", index, embedding }));
    return Response.json({ ...common, object: "list", data });
  }
  if (readPath(call).endsWith("/responses")) {
    const content = [{ type: "output_text", text, annotations: [] }];
    const output = [{ type: "message", role: "assistant", status: "completed", content }];
    return Response.json({ ...common, object: "response", status: "completed", output });
  }
  const choices = [{ index: 0, finish_reason: "stop", message: { role: "assistant", content: text } }];
  return Response.json({ ...common, object: "chat.completion", choices });
}
