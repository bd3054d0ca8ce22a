// @module-tag long
// @module-tag build

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { buildSync } from "esbuild";
import { expect, test } from "vitest";
import { startHarness } from "../support/run-harness.ts";
import { IOREDIS, project, simulationOf } from "../support/simulations/project.ts";

const NODE_REDIS = `import { createClient } from "redis";
const redis = await createClient({ url: process.env.REDIS_URL }).on("error", () => {}).connect();`;

/** Replaces each `@` with its line number, so that every key and URL names the source line that sends it. */
const numbered = (text) =>
  text
    .split("\n")
    .map((line, index) => line.replaceAll("@", `line${index + 1}`))
    .join("\n");

const CALLS = `await redis.get("first:@");
await Promise.all([
  redis.incr("side:@"),
  redis.incr("side:@"),
  redis.get("side:@"),
]);
const wrapper = async (key) => await redis.get(\`\${key}:@\`);
await wrapper("one");
await new Promise((resolve) => setTimeout(resolve, 5));
redis.set("forgotten:@", "1").catch(() => {});
redis.get("chained:@").then(() =>
  redis.del("chained:@"));
await redis.multi().incr("both:@").incr("both:@").exec();
await Promise.all([
  fetch("http://shop.example/@"),
  fetch("http://shop.example/@", { method: "POST", body: "x" }),
]);
const http = await import("node:http");
await new Promise((resolve) =>
  http.get("http://shop.example/@", resolve));
setTimeout(() =>
  redis.get("timer:@"), 5);`;

const FAILS = simulationOf(`sim.service("shop.example", () => new Response("ok"));
sim.spawn("./app.mjs");
await sim.run("5s");
assert.fail("the end");`);

const counterexample = (faults = []) =>
  JSON.stringify({
    schema: "harness.simulation-counterexample/1",
    simulation: "./app.sim.mjs",
    property: "any",
    seed: 1,
    keepsHttpAlive: true,
    faults,
  });

async function replay(files, faults, packages, ...args) {
  const cwd = project({ "app.sim.mjs": FAILS, "stored.json": counterexample(faults), ...files }, packages);
  const ran = await startHarness(["replay", "stored.json", ...args], cwd);
  expect(ran.exitCode, ran.stdout + ran.stderr).toBe(1);
  const read = (name) => readFileSync(join(cwd, "harness-results/latest", name), "utf8");
  return { ...ran, read, ...JSON.parse(read("result.json")).counterexample };
}

function expectOwnLines(timeline, file, least) {
  const rows = timeline.split("\n").filter((row) => /line\d/.test(row) && !row.includes("←"));
  expect(rows.length).toBeGreaterThanOrEqual(least);
  expect(rows.filter((row) => !row.endsWith(`(${file}:${/line(\d+)/.exec(row)[1]})`))).toEqual([]);
}

const at = (command, nth = 1) => ({ process: "app-1", command, nth });

test.each([
  ["ioredis", IOREDIS],
  ["ioredis with automatic pipelines", IOREDIS.replace("REDIS_URL", "REDIS_URL, { enableAutoPipelining: true }")],
  ["node-redis", NODE_REDIS],
])("the timeline shows the source line of each %s command and each HTTP request", async (_, client) => {
  const { read } = await replay({ "app.mjs": numbered(`${client}\n${CALLS}`) });
  expectOwnLines(read("timeline.txt"), "app.mjs", 14);
});

test.each(["reset-after-apply", "reset", "redis-kill(emptied=no)", "worker-kill"])(
  "the timeline keeps the right source lines for commands hit by the fault %s or resent after it",
  async (name) => {
    const fault = { name, ms: 300, at: at("INCR side:*", 2) };
    const { read, steps } = await replay({ "app.mjs": numbered(`${IOREDIS}\n${CALLS}`) }, [fault]);
    expect(steps).toEqual([expect.stringContaining("sent INCR side:* (no. 2) at app.mjs:6, and ")]);
    expectOwnLines(read("timeline.txt"), "app.mjs", 14);
  },
);

test("the timeline shows the source line of each SQL statement from a pg pool or client", async () => {
  const app = numbered(`import pg from "pg";
const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL, max: 2 }).on("error", () => {});
await pool.query("select '@'");
await Promise.all([
  pool.query("select '@'"),
  pool.query("select $1::text", ["@"]),
  pool.query("select $1::text", ["@"]),
  pool.query("select '@'"),
]);
const client = await pool.connect();
client.on("error", () => {});
await client.query("begin /* */; select '@'");
await Promise.all([
  client.query("select '@'"),
  client.query({ name: "one", text: "select $1::text", values: ["@"] }),
]);
await client.query("create table orders (id text default '@')");
await client.query("insert into orders values ($1)", ["@"]);`);
  const files = { "app.mjs": app, "app.sim.mjs": FAILS.replace("{});", "{ postgres: true });") };
  const { read } = await replay(files, [], ["pg"]);
  expectOwnLines(read("timeline.txt"), "app.mjs", 10);
});

test("if a Redis command's reply is delayed, the counterexample shows the other process's write that changed its key meanwhile", async () => {
  const files = {
    "app.mjs": `${IOREDIS}\nawait redis.get("price");`,
    "other.mjs": numbered(`${IOREDIS}
await new Promise((resolve) => setTimeout(resolve, 100));
await redis.get("price");
await redis.set("stock", "@");
await redis.set("price", "@");
await new Promise((resolve) => setTimeout(resolve, 1_000));
await redis.del("price");`),
    "app.sim.mjs": FAILS.replace('sim.spawn("./app.mjs");', 'sim.spawn("./app.mjs"); sim.spawn("./other.mjs");'),
  };
  const { timeline } = await replay(files, [{ name: "delay-reply", ms: 500, at: at("GET price") }]);
  expect(timeline).toContainEqual(expect.objectContaining({ process: "other-1", place: "other.mjs:6" }));
});

test("a fault on a command inside a helper function also names the caller's line", async () => {
  const fault = { name: "delay-reply", ms: 30, at: at("GET one:*") };
  const { steps } = await replay({ "app.mjs": numbered(`${IOREDIS}\n${CALLS}`) }, [fault]);
  expect(steps).toEqual(["app-1 sent GET one:* at app.mjs:9 (called from line 10), and the reply came 30 ms late."]);
});

test.each([
  ["an ES module with a map beside it", { format: "esm", sourcemap: "linked" }],
  ["minified CommonJS with an inline map", { format: "cjs", sourcemap: "inline", minify: true }],
  [
    "a long line of CommonJS that has the word export in a string",
    { format: "cjs", sourcemap: "linked", minify: true, define: { TEXT: JSON.stringify(";export {}".repeat(200)) } },
  ],
])("the timeline maps %s back to the original source lines", async (_, options) => {
  const source = numbered(
    `${IOREDIS}\ninterface Gone {\n  is: true;\n}\nasync function main() {\n${CALLS}\n}\nmain(${options.define ? "TEXT" : ""});`,
  );
  const built = `dist/app.${options.format === "esm" ? "mjs" : "cjs"}`;
  const folder = project({ "src/app.ts": source });
  const entry = { entryPoints: [join(folder, "src/app.ts")], outfile: join(folder, built) };
  const { outputFiles } = buildSync({ ...entry, ...options, platform: "node", write: false });
  const files = Object.fromEntries(outputFiles.map(({ path, text }) => [path.slice(folder.length + 1), text]));
  const { read } = await replay({ ...files, "src/app.ts": source, "app.sim.mjs": FAILS.replace("app.mjs", built) });
  expectOwnLines(read("timeline.txt"), "src/app.ts", 14);
});

test("a library's Redis command is attributed to the user's calling line, or to the library if there is none", async () => {
  const app = `import { Queue, Worker } from "bullmq";
const connection = { url: process.env.REDIS_URL };
await new Queue("mail", { connection }).add("one", {});
new Worker("mail", async () => {}, { connection });`;
  const timeline = (await replay({ "app.mjs": app }, [], ["bullmq"])).read("timeline.txt");
  expect(timeline).toMatch(/EVAL "Adds a job.*\(app\.mjs:3\)$/m);
  expect(timeline).toMatch(/BZPOPMIN .*node_modules\/bullmq\/.*\.js:\d+\)$/m);
});

test("the HTML report quotes source code escaped and without secrets, and the GitHub reporter annotates the failing line", async () => {
  const app = `${IOREDIS}
const password = process.env.PW ?? "hunter2-is-mine";
await redis.incr("hits"); // </pre><script>alert(1)</script>
const other = "redis://admin:opensesame42@cache.example";`;
  const files = { "app.mjs": app, ".git/HEAD": "" };
  const reporters = ["--reporter", "terminal,github,html"];
  const { stdout, read } = await replay(files, [{ name: "reset-after-apply", at: at("INCR hits") }], [], ...reporters);
  expect(stdout).toMatch(/app-1 +INCR hits.* app\.mjs:4$/m);
  expect(stdout).toMatch(/^::error file=app\.sim\.mjs,line=7,/m);
  expect(read("report.html")).toMatch(/<mark>.*await redis\.incr.*&lt;script&gt;/);
  expect(read("report.html") + read("result.json")).not.toMatch(/hunter2|opensesame|<script>alert\(1\)<\/script>\n/);
});

test("a simulated process's crash is reported with its stack trace", async () => {
  const app = `function parse(text) {\n  return JSON.parse(text).id;\n}\nsetTimeout(() => parse("null"), 5);`;
  const { stdout, place, read } = await replay({ "app.mjs": app });
  expect(place).toBe("app.mjs:2");
  for (const text of [stdout, read("timeline.txt")]) expect(text).toMatch(/at parse \(app\.mjs:2\)\s+at .*app\.mjs:4/);
});

test("a crash after a fault is reported with its source line and stack trace", async () => {
  const app = `${IOREDIS}\nawait fetch("http://shop.example/").catch(() => {\n  throw new Error("no shop");\n});`;
  const { stdout } = await replay({ "app.mjs": app }, [{ name: "reset", at: at("GET shop.example/") }]);
  expect(stdout).toContain("After a fault, app crashed: no shop (app.mjs:4)");
  expect(stdout).toMatch(/^ +app-1 crashed: no shop\n +at .*app\.mjs:4/m);
});

test("a finding's timeline shows both copies of a duplicated write and the fault, and omits idle polling", async () => {
  const app = `import { Worker } from "bullmq";
${IOREDIS}
const work = async (job) =>
  job.name === "line" ? redis.incrby("sum", job.data) : redis.set("total", await redis.get("sum"));
new Worker("invoice", work, { connection: { url: process.env.REDIS_URL } }).on("error", () => {});`;
  const simulation = `import { FlowProducer } from "bullmq";\n${IOREDIS}\n${simulationOf(`
const children = [10, 20].map((data) => ({ name: "line", queueName: "invoice", data }));
await new FlowProducer({ connection: redis }).add({ name: "total", queueName: "invoice", children });
sim.spawn("./app.mjs");
await sim.run("2s");
await sim.settle("2m");
assert.equal(await redis.get("total"), "30");`)}`;
  const files = { "app.mjs": app, "app.sim.mjs": simulation };
  const { timeline } = await replay(files, [{ name: "worker-kill", at: at("INCRBY sum") }], ["bullmq"]);
  expect(timeline.filter(({ text }) => text.startsWith("INCRBY"))).toMatchObject([
    { text: "INCRBY sum 10", fault: "was killed before the reply came" },
    { text: "INCRBY sum 20" },
    { text: "INCRBY sum 10", reply: "40" },
  ]);
  expect(timeline.filter(({ text }) => text.startsWith("BZPOPMIN"))).toEqual([]);
});

test("a lock defect's report shows the source line of each fault and Redis command", async () => {
  const lock = `import { randomUUID } from "node:crypto";
import { defineLock, ioredisOptions } from "holdfast";
import { Redis } from "ioredis";
export default defineLock({
  using({ nodes: [node] }) {
    const redis = new Redis(ioredisOptions(node)).on("error", () => {});
    async function run(key, work, ttlMs) {
      const [token, before] = [randomUUID(), performance.now()];
      if (!(await redis.set(key, token, "PX", ttlMs, "NX"))) return;
      try {
        if (performance.now() - before < ttlMs / 2) await work();
      } finally {
        if ((await redis.get(key)) === token)
          await redis.del(key);
      }
    }
    return { run, close: () => redis.disconnect() };
  },
});`;
  const cwd = project({ "lock.mjs": lock });
  const args = ["explore", "--lock", "./lock.mjs", "--seed", "1", "--time", "1ms", "--reporter", "github,html"];
  const { stdout } = await startHarness(args, cwd);
  const read = (name) => readFileSync(join(cwd, "harness-results/latest", name), "utf8");
  const { defects, findings } = JSON.parse(read("result.json"));
  expect(defects[0].steps.join(" ")).toMatch(/That (GET is sent at lock\.mjs:13|DEL is sent at lock\.mjs:14)\./);
  const commands = findings[0].evidence.filter(({ detail }) => detail?.kind === "command");
  expect(new Set(commands.map(({ detail }) => `${detail.command} ${detail.place}`))).toEqual(
    new Set(["SET lock.mjs:9", "GET lock.mjs:13", "DEL lock.mjs:14"]),
  );
  expect(stdout).toMatch(/^::error file=lock\.mjs,line=14,/m);
  expect(read("report.html")).toMatch(/<mark>.*?await redis\.del\(key\);<\/mark>/);
});

// Each pattern matches the source line that needs the fix, or the line before it.
test.each([
  ["rate-limiter", /redis\.get\(key\)|redis\.set\(key, count/],
  ["leader-election", /redis\.rpush\("log"|redis\.eval\(RENEW/],
  ["idempotency-key", /fetch\("https:\/\/pay\.example/],
  ["cache-aside", /await database\("GET"\)|redis\.set\("price", price/],
  ["bullmq", /await send\(id, \{\}\)|redis\.sadd\("sent"/],
  ["queue-after-commit", /if \(isBroken\) await redis\.rpush|db\.query\("commit"/],
  ["cache-and-row", /if \(isBroken\) await redis\.del|db\.query\("commit"/],
  // This example's bug is a missing line, so the report may point at either the publish or the subscribe call.
  ["pubsub-replicas", /publisher\.publish\(|subscriber\.subscribe\(/],
])(
  "the counterexample for the simulation broken/%s points at the buggy source line",
  { timeout: 240_000 },
  async (name, wrong) => {
    const cwd = project({}, ["bullmq", "pg"]);
    const args = ["explore", `broken/${name}`, "--seed", "1", "--cores", "1", "--json"];
    const { steps, sources } = JSON.parse((await startHarness(args, cwd)).stdout).counterexample;
    const named = sources.flatMap(({ place, notes, firstLine, lines }) => {
      const line = Number(place.split(":").at(-1));
      const isNamed = steps.some((step) => step.includes(place) || step.includes(`called from line ${line})`));
      return isNamed && notes.length > 0 ? [lines[line - firstLine]] : [];
    });
    expect(named).toContainEqual(expect.stringMatching(wrong));
  },
);

test("the timeline shows the buggy source line of a process that the fault did not hit", async () => {
  const args = ["explore", "broken/outbox", "--seed", "1", "--cores", "1", "--json"];
  const { timeline, sources } = JSON.parse((await startHarness(args, project({}, ["pg"]))).stdout).counterexample;
  const { place } = timeline.find(({ text }) => text.includes("from outbox where id >"));
  const { firstLine, lines } = sources.find((source) => source.place === place);
  expect(lines[place.split(":").at(-1) - firstLine]).toContain("from outbox where id >");
});

test("a lazily sent command, as in Prisma, is attributed to the source line that awaits it", async () => {
  const lazy = `export const get = (redis, key) => ({
  then: (done) => process.nextTick(() => redis.get(key).then(done)),
});`;
  const app = numbered(`${IOREDIS}
import { get } from "./vendor/node_modules/lazy/index.mjs";
await get(redis, "first:@");
await get(redis, "second:@");`);
  const { read } = await replay({ "app.mjs": app, "vendor/node_modules/lazy/index.mjs": lazy });
  expectOwnLines(read("timeline.txt"), "app.mjs", 2);
});
