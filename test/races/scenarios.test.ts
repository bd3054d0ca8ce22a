// @module-tag long
// @module-tag build

import { expect, test } from "vitest";
import { startHarness } from "../support/run-harness.ts";
import { project } from "../support/simulations/project.ts";

const serverWith = (handler, top = "") => `import { createServer } from "node:http";
import { Redis } from "ioredis";
const redis = new Redis(process.env.REDIS_URL, { maxRetriesPerRequest: null }).on("error", () => {});
const charge = (key) => fetch("https://pay.example/charges", { method: "POST", headers: key ? { "Idempotency-Key": key } : {}, signal: AbortSignal.timeout(5000) });
${top}
async function handle() {
${handler}
}
createServer(async (request, response) => {
  if (request.method === "GET") return response.end(await redis.get(request.url.slice(1)));
  response.statusCode = (await handle().catch(() => 500)) ?? 200;
  response.end();
}).listen(process.env.PORT);`;

const scenarioWith = (more) => `{ actions: { act: ({ client }) => client()("/", { method: "POST" }) }, ${more} }`;
const PAYS = `export default ${scenarioWith('services: { "pay.example": () => Response.json({}) }')};`;
const MAILS = `export default ${scenarioWith('services: { "smtp.example": "smtp" }')};`;

async function run(files, options = [], command = ["--", "node", "server.mjs"]) {
  const cwd = project(files, ["nodemailer", "bullmq"]);
  const usual = ["app", "--virtual", "--seed", "1", "--cores", "1", "--scenario", "s.mjs"];
  const { stdout, stderr, exitCode } = await startHarness([...usual, ...options, ...command], cwd);
  return { text: (stdout + stderr).replace(/\s+/g, " "), exitCode, cwd };
}

const ONCE = `if (await redis.get("paid")) return;
if (!(await charge()).ok) return 502;
await redis.set("paid", 1);`;

test("a scenario search reports both a race and a non-atomic request in the same endpoint", async () => {
  const { text } = await run({ "server.mjs": serverWith(ONCE), "s.mjs": PAYS });
  expect(text).toContain("✗ serializable");
  expect(text).toContain("✗ atomic");
});

test("a scenario search finds an ignored error from an external service, except with --faults none", async () => {
  const files = { "server.mjs": serverWith('await charge("order-1");'), "s.mjs": PAYS };
  const { text, exitCode } = await run(files);
  expect(text).toContain("After an error from pay.example, act omitted POST pay.example/charges");
  expect(text).not.toContain("without any injected fault");
  expect(exitCode).toBe(1);
  const calm = await run(files, ["--faults", "none"]);
  expect(calm.text).toContain("✓ serializable");
  expect(calm.text).toContain("passes only if pay.example honours idempotency keys");
  expect(calm.text).not.toContain("✓ atomic");
  expect(calm.exitCode).toBe(2);
});

test("an external call that is retried after a timeout fails as a duplicate, unless --guarantee is at-least-once", async () => {
  const handler = `while (!(await charge().catch((error) => (error.name === "TimeoutError" ? {} : Promise.reject(error)))).ok);`;
  const files = { "server.mjs": serverWith(handler), "s.mjs": PAYS };
  const { text, exitCode } = await run(files);
  expect(text).toMatch(/came \d+ s late.*\+ POST pay\.example\/charges/);
  expect(exitCode).toBe(1);
  const allowed = await run(files, ["--guarantee", "at-least-once"]);
  expect(allowed.text).toMatch(/act repeats POST pay.example.charges.* Shortest example: .* late/);
  expect(allowed.exitCode).toBe(0);
});

test("a request counts as atomic if a once-a-minute timer completes its partial work", async () => {
  const top = `const finish = async () => (await redis.get("due")) && (await charge("order-1")).ok && (await redis.del("due"));
setInterval(() => finish().catch(() => {}), 60_000);`;
  const handler = 'await redis.set("due", 1);\nawait finish().catch(() => {});';
  const stub = '{ answer: () => Response.json({}), idempotencyKey: (call) => call.headers["idempotency-key"] }';
  const scenario = `export default ${scenarioWith(`services: { "pay.example": ${stub} }`)};`;
  const { text, exitCode } = await run({ "server.mjs": serverWith(handler, top), "s.mjs": scenario });
  expect(text).toContain("✓ atomic");
  expect(exitCode, text).toBe(0);
});

test.each([
  ["port: 587", "smtp"],
  ["port: 465", "smtp"],
  ['port: 587, requireTLS: true, authMethod: "LOGIN"', "smtp"],
  ["port: 587, pool: true", "smtp-starttls"],
])("mail sent by Nodemailer with %s is captured by the %s stub", async (options, standIn) => {
  const top = `import nodemailer from "nodemailer";
const mail = nodemailer.createTransport({ host: "smtp.example", ${options}, auth: { user: "u", pass: "p" } });`;
  const handler = `if (await redis.get("sent")) return;
await mail.sendMail({ from: "shop@example.com", to: "ann@example.com", subject: "Welcome", text: "Grüße, Ann" });
await redis.set("sent", 1);`;
  const files = { "server.mjs": serverWith(handler, top), "s.mjs": MAILS.replace('"smtp"', `"${standIn}"`) };
  const { text } = await run(files, ["--bail"]);
  expect(text).toContain('+ mail: to="ann@example.com" subject="Welcome" body="Grüße, Ann"');
});

test("a scenario that sends mail without an SMTP stub is UNKNOWN, and prints the configuration to add", async () => {
  const top = 'import nodemailer from "nodemailer";';
  const handler = 'await nodemailer.createTransport({ host: "smtp.example" }).sendMail({ to: "ann@example.com" });';
  const { text, exitCode } = await run({ "server.mjs": serverWith(handler, top), "s.mjs": PAYS });
  expect(text).toContain('services: { "smtp.example": "smtp" }');
  expect(exitCode).toBe(2);
});

test("every exported scenario runs, and races in a BullMQ worker's jobs are detected", async () => {
  const connection = "const connection = { url: process.env.REDIS_URL };";
  const files = {
    "server.mjs": serverWith(
      'await queue.add("count", {});',
      `import { Queue } from "bullmq";\n${connection}\nconst queue = new Queue("q", { connection });`,
    ),
    "worker.mjs": `import { Worker } from "bullmq";
import { Redis } from "ioredis";
${connection}
const redis = new Redis(process.env.REDIS_URL);
new Worker("q", async () => {
  const count = Number(await redis.get("count"));
  await new Promise((resolve) => setTimeout(resolve, 20));
  await redis.set("count", count + 1);
}, { connection, concurrency: 2 });`,
    "s.mjs": ["one", "other"]
      .map((name) => `export const ${name} = ${scenarioWith('observe: ({ client }) => client()("/count")')};`)
      .join("\n"),
  };
  const roles = ["--role", "api=node server.mjs", "--role", "worker=node worker.mjs"];
  const { text, exitCode } = await run(files, ["--faults", "none", "--schedules", "6"], roles);
  expect(text).toContain("+ observe: read1={body: 1, status: 200}");
  expect(text).toContain("The same statements also fail for: other: act and act");
  expect(exitCode).toBe(1);
});

test.each([
  ["1", 0, "✓ atomic"],
  ["attempt", 1, "idempotency key had been used with different parameters"],
])(
  "a stub rejects a retry that reuses its body's idempotency key with changed parameters (parameter %s, exit code %s)",
  async (parameter, code, expected) => {
    const handler = `const key = crypto.randomUUID();
for (let attempt = 1; ; attempt++) {
  const body = JSON.stringify({ key, note: ${parameter} });
  const response = await fetch("https://pay.example/charges", { method: "POST", body }).catch(() => {});
  if (response?.ok) return void (await redis.set("paid", 1));
  if (response?.status === 400) return 402;
}`;
    const stub = "{ idempotencyKey: ({ body }) => JSON.parse(body).key, answer: () => Response.json({}) }";
    const scenario = scenarioWith(`observe: ({ client }) => client()("/paid"), services: { "pay.example": ${stub} }`);
    const files = { "server.mjs": serverWith(handler), "s.mjs": `export default ${scenario};` };
    const { text, exitCode } = await run(files, ["--only-faults", "reset,reset-after-apply"]);
    expect(text).toContain(expected);
    expect(exitCode).toBe(code);
  },
);
