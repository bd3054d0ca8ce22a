import { expect, test } from "vitest";
import { Stubs } from "../../../harness/service/providers/stubs.ts";

const STRIPE = { "idempotency-key": "k" };
const PAYPAL = { "paypal-request-id": "k" };

function openStub(options = {}, firstStatus = 200) {
  let executions = 0;
  const answer = () => Response.json({ id: ++executions }, { status: executions === 1 ? firstStatus : 200 });
  const stubs = new Stubs({ services: { pay: { answer, ...options } } }, undefined);
  stubs.begin({});
  async function post(headers, body = "{}", path = "/charges") {
    const response = await stubs.answer("pay", new Request(`http://pay${path}`, { method: "POST", headers, body }));
    const { id, error } = await response.json();
    return `${response.status} ${id ?? error.type}`;
  }
  return { stubs, post, countEffects: () => Object.values(stubs.listCalls()).flatMap(({ rows }) => rows).length };
}

function multipart() {
  const form = new FormData();
  form.set("a", "1");
  return form;
}

test.each([
  ['{"a":1,"b":2}', '{ "b": 2, "a": 1 }'],
  [new URLSearchParams("a=1&b=2"), new URLSearchParams("b=2&a=1")],
  [multipart(), multipart()],
])("a stub with idempotency keys answers a concurrent retry of %s with the first response", async (first, second) => {
  const { post, countEffects } = openStub();
  expect(await Promise.all([post(STRIPE, first), post(STRIPE, second)])).toEqual(["200 1", "200 1"]);
  expect(countEffects()).toBe(1);
});

test.each([
  [STRIPE, {}, "/charges", "400 idempotency_error", 1],
  [STRIPE, {}, "/refunds", "400 idempotency_error", 1],
  [STRIPE, { rejectsChangedParameters: false }, "/charges", "200 1", 1],
  [STRIPE, { idempotencyKey: () => undefined }, "/charges", "200 2", 2],
  [PAYPAL, {}, "/charges", "200 1", 1],
  [PAYPAL, {}, "/refunds", "200 2", 2],
  [{}, { idempotencyKey: ({ body }) => JSON.parse(body).key }, "/charges", "400 idempotency_error", 1],
])(
  "an HTTP stub treats an idempotency key that is reused for another amount as Stripe or PayPal would (headers %o, options %o, path %s: %s)",
  async (headers, options, path, expected, effects) => {
    const { post, countEffects, stubs } = openStub(options);
    await post(headers, '{"key":"k","amount":1}');
    expect(await post(headers, '{"key":"k","amount":2}', path)).toBe(expected);
    expect(countEffects()).toBe(effects);
    expect(stubs.listReusedKeys()).toEqual(expected.startsWith("400") ? [`POST pay${path}`] : []);
  },
);

test.each([
  [STRIPE, 400, "400 1"],
  [STRIPE, 402, "402 1"],
  [STRIPE, 500, "500 1"],
  [STRIPE, 429, "200 2"],
  [PAYPAL, 500, "200 2"],
])(
  "an HTTP stub repeats or forgets a failed response to an idempotent request as Stripe or PayPal would (header %o, status %s, retry gets %s)",
  async (headers, status, expected) => {
    const { post, countEffects } = openStub({}, status);
    await post(headers);
    expect([await post(headers), await post(headers), countEffects()]).toEqual([expected, expected, 1]);
  },
);

test("a stub forgets idempotency keys between schedules, and ignores them while the user's tests are recorded", async () => {
  const { post, stubs } = openStub();
  await post(STRIPE);
  stubs.begin({});
  expect(await post(STRIPE)).toBe("200 2");
  stubs.isRecordingTests = true;
  expect(await post(STRIPE, "other")).toBe("200 3");
});

test("a stub lets an idempotency key be reused after a validation error", async () => {
  const responses = [
    Response.json({ error: { code: "parameter_missing" } }, { status: 400 }),
    Response.json({ id: 2 }),
  ];
  const { post } = openStub({ answer: () => responses.shift() });
  await post(STRIPE);
  expect(await post(STRIPE, '{"amount":1}')).toBe("200 2");
});

test.each([
  [{}, ["pay"]],
  [{ idempotencyKey: () => "k" }, []],
])(
  "after a retried call, a stubbed host is listed as assumed to be idempotent, unless the user configured its key (options %o: %j)",
  async (options, hosts) => {
    const { post, stubs } = openStub(options);
    await post(STRIPE);
    expect(stubs.listAssumedIdempotent()).toEqual([]);
    await post(STRIPE);
    expect(stubs.listAssumedIdempotent()).toEqual(hosts);
  },
);
