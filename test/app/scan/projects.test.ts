// @module-tag long
// @module-tag build

import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { execa } from "execa";
import { describe, expect, test } from "vitest";
import { formatCommand, formatScan, scanProject } from "../../../harness/commands/scan/scan.ts";
import { bin, startHarness } from "../../support/run-harness.ts";
import { IOREDIS, project, usersServer } from "../../support/simulations/project.ts";

const manifest = (packages, scripts = {}, more = {}) =>
  JSON.stringify({ dependencies: Object.fromEntries(packages.map((name) => [name, "*"])), scripts, ...more });

async function listCommands(files) {
  const cwd = project(files);
  return (await scanProject(cwd)).groups.flat().map((one) => formatCommand(one, cwd).replace("npx harness ", ""));
}

const BULLMQ = 'import { Queue, Worker } from "bullmq";';
const LOCK = `${IOREDIS}
export async function withLock(name, ttlMs, work) {
  if (await redis.set(name, crypto.randomUUID(), "PX", ttlMs, "NX")) await work().finally(() => redis.del(name));
}`;

describe("a worker", () => {
  test.each([
    [
      "constants in other files",
      {
        "package.json": manifest(["bullmq"], { start: "node api.js", worker: "node jobs/run.js" }),
        "names.ts":
          'export enum Queues { Mail = "mail" }; export const RETRY = { attempts: 5, backoff: 2 * 1000 } as const;',
        "queue.ts": `${BULLMQ} import { Queues, RETRY } from "./names";
          export const mail = new Queue(Queues.Mail, { defaultJobOptions: { ...RETRY, removeOnFail: true } });`,
        "api.js": 'import { mail } from "./queue.ts"; mail.add("welcome", { to: user.email, kind: "new" });',
        "jobs/run.js": 'import "./mail.ts";',
        "jobs/mail.ts": `${BULLMQ} import * as names from "../names"; new Worker<Mail>(names.Queues.Mail, send);`,
      },
      `app --bullmq mail --job-name welcome --data '{"to":"user{id}@example.com","kind":"new"}' -- npm run worker`,
    ],
    [
      "factories, and a watcher",
      {
        "package.json": manifest(["bullmq"], { dev: "nodemon -r dotenv/config main.js" }),
        "make.js": `const bullmq = require("bullmq");
          exports.serve = serve; function serve({ queue }, handler) { return new bullmq.Worker(\`shop-\${queue}\`, handler); }
          exports.open = (name) => new bullmq.Queue("shop-" + name);`,
        "main.js": `const { serve, open } = require("./make");
          serve({ queue: "bills" }, (job) => job.data.orderId); open("bills").add("shop-bills", order);`,
      },
      `app --bullmq shop-bills --data '{"orderId":"{id}"}' -- node -r dotenv/config main.js`,
    ],
    [
      "NestJS in a workspace",
      {
        "apps/api/package.json": manifest(["pg"], {
          build: "nest build",
          start: "nest start",
          "start:prod": "node dist/main",
        }),
        "apps/api/src/main.ts": 'import "./pay"; import "pg";',
        "apps/api/db/schema.sql": "",
        "apps/api/src/pay.ts": `import { Processor, InjectQueue } from "@nestjs/bullmq";
          @Processor("pay") export class Pay {
            constructor(@InjectQueue("pay") private readonly queue: Queue) {}
            order() { this.queue.add("charge", {}, { attempts: 2 }); }
          }`,
      },
      `(cd apps/api && npm run build && app --start 'npx tsx holdfast.job.ts {id}' --postgres db/schema.sql -- npm run start:prod)`,
    ],
    [
      "classes that the project exports again",
      {
        "queues.mjs": 'export { Worker } from "bullmq";',
        "w.mjs":
          'import { Worker } from "./queues.mjs"; new Worker("q", (job) => { const d = job.data; send(d.to); });',
      },
      `app --bullmq q --data '{"to":"user{id}@example.com"}' -- node w.mjs`,
    ],
    [
      "a computed, circular name",
      { "w.mjs": `${BULLMQ} const a = b, b = a; new Worker(a, run);` },
      "app -- node w.mjs",
    ],
    [
      "Bull",
      {
        "package.json": manifest(["bull"], { start: "pm2 start w.js" }),
        "q.js": `const Bull = require("bull");
          const mail = new Bull("mail", url, { defaultJobOptions: { attempts: 3 } }); mail.add({ to }); module.exports = { mail };`,
        "w.js": 'require("./q").mail.process(5, send); image.process(resize);',
      },
      "app --start 'node holdfast.job.mjs {id}' -- node w.js",
    ],
    [
      "Bull in NestJS",
      {
        "w.ts": `import { Process, Processor } from "@nestjs/bull";
          @Processor("pay") export class Pay { @Process("charge") run() {} }`,
      },
      "app --start 'npx tsx holdfast.job.ts {id}' -- npx tsx w.ts",
    ],
    [
      "a script that needs a missing .env",
      {
        "package.json": manifest([], { start: "cross-env STAGE=dev node --env-file=.env w.mjs" }),
        ".env.example": "SHOP_KEY=",
        "w.mjs": `${BULLMQ} new Worker("q", run);`,
      },
      "app --bullmq q --env-defaults .env.example -- env STAGE=dev node w.mjs",
    ],
    [
      "a service on localhost",
      { "w.mjs": `${BULLMQ} new Worker("q", () => fetch(process.env.PAY_API_URL ?? "http://localhost:4000/v1"));` },
      "app --bullmq q --env PAY_API_URL=http://pay-api.example/v1 -- node w.mjs",
    ],
    [
      "variables that only the source names",
      {
        "w.mjs": `${BULLMQ} const { env } = process;
          new Worker("q", run, connect(env.QUEUE_REDIS_URL, env.DB_HOST, env.SMTP_USER, env.APP_NAME ?? "a"));`,
      },
      "app --bullmq q --env 'QUEUE_REDIS_URL={url}' --env SMTP_USER=test -- node w.mjs",
    ],
    [
      "no script, beside a larger program",
      {
        "mail.mjs": `${BULLMQ} new Worker("q", run);`,
        "start.mjs": 'import "./mail.mjs";',
        "verify.mjs": 'import "./start.mjs";',
      },
      "app --bullmq q -- node start.mjs",
    ],
    [
      "an experiment on the same queue",
      {
        "package.json": manifest(["bullmq"], { demo: "node a-demo.js", worker: "node mail.js" }),
        "a-demo.js": `${BULLMQ} new Worker("q", run);`,
        "b-trial.js": `${BULLMQ} new Worker("q", run);`,
        "mail.js": `${BULLMQ} new Worker("q", run);`,
      },
      "app --bullmq q -- npm run worker",
    ],
    [
      "pg-boss, beside a worker that nothing starts",
      {
        "package.json": manifest(["pg-boss"], { "start:worker": "node main.js" }),
        "history.js": 'boss.work("history", run);',
        "mail.js": 'boss.work("mail", run);',
        "main.js": 'import "./mail.js";',
      },
      "app --start 'node holdfast.job.mjs {id}' --postgres empty -- npm run start:worker",
    ],
    [
      "Celery",
      { "shop/tasks.py": 'app = Celery("shop")' },
      "app --start 'python holdfast_job.py {id}' -- celery -A shop.tasks worker",
    ],
  ])("with %s", async (_, files, command) => {
    expect(await listCommands(files)).toEqual([command]);
  });
});

test.each([
  ["only adds the job", 'async (to) => {\n  await boss.send("mail", { to });\n}', true],
  ["starts a server", '() => app.post("/mail", (request) => boss.send("mail", request.body))', false],
  [
    "is a handler that retries",
    'async (job) => {\n  if (await send(job)) return;\n  await boss.send("mail", job);\n}',
    false,
  ],
])(
  "a job file belongs in its package, and calls only a function that just adds the job (one that %s)",
  async (_, source, isCalled) => {
    const cwd = project({
      "backend/package.json": manifest(["pg-boss"]),
      "backend/worker.js": 'boss.work("mail", run);',
      "backend/mail.js": `export const queueMail = ${source};`,
    });
    const text = formatScan(await scanProject(cwd), cwd);
    expect(text).toMatch(/save this as backend\/holdfast\.job\.mjs.*adds it in mail\.js:\d/s);
    expect(text.includes("await queueMail("), text).toBe(isCalled);
  },
);

test.each([
  [{ scripts: { "db:migrate": "x", "migrate:undo": "x" } }, "'npm run db:migrate'"],
  [{ file: "prisma/schema.prisma" }, "'npx prisma db push'"],
  [{ file: "schema.sql", scripts: { migrate: "db-migrate create next" } }, "schema.sql"],
  [{ file: "db/1.sql", scripts: { migrate: "psql -f db/1.sql" } }, "'npm run migrate'"],
  [{ file: "scripts/migrate.js", scripts: { migrate: "psql -f db/1.sql" } }, "'node scripts/migrate.js'"],
  [{}, "empty"],
])("API tests with %j get --postgres %s", async ({ scripts, file = "notes.txt" }, setup) => {
  const commands = await listCommands({
    "package.json": manifest(["pg"], { start: "node app.js", test: "jest", "test:e2e": "jest e2e", ...scripts }),
    "app.js": "",
    "test/e2e/orders.test.js": 'require("supertest"); test("orders", () => request(app).post("/orders"));',
    [file]: file.endsWith(".prisma") ? 'provider = "postgresql"' : "",
  });
  expect(commands).toEqual([`app --tests 'npm run test:e2e' --postgres ${setup} --faults none -- npm start`]);
});

const API = { "app.js": "server.listen(port)", "test/client.js": 'module.exports = require("supertest")(app);' };

test("tests without a write request are not listed", async () => {
  const files = { ...API, "package.json": manifest(["pg"]), "test/a.js": 'require("./client").get("/");' };
  expect(await listCommands(files)).toEqual([]);
});

test("tests behind a helper get commands that need no Docker", async () => {
  const commands = await listCommands({
    ...API,
    "package.json": manifest(["pg", "jest"], { start: "docker compose up", test: "docker compose run app jest" }),
    "db.js": "module.exports = new DataSource({ migrations })",
    "test/a.js": 'require("./client").post("/orders");',
  });
  expect(commands).toEqual([
    "app --tests 'npx jest test/a.js' --postgres 'npx typeorm migration:run -d db.js' --faults none -- node app.js",
  ]);
});

test("sync code gets a template", async () => {
  const cwd = project({ "src/doc.ts": 'import * as Y from "yjs";' });
  expect(formatScan(await scanProject(cwd), cwd)).toMatch(/uses yjs, in src\/doc.ts.*my-replicas.*sync-websocket/s);
});

const COUNTER_FUNCTIONS = `// A counter with a slot for each replica.
export const empty = () => ({});
export const increment = (slots, replica, amount) => ({ ...slots, [replica]: (slots[replica] ?? 0) + amount });
export const total = (slots) => Object.values(slots).reduce((sum, count) => sum + count, 0);
export const merge = (a, b) => ({ ...a, ...Object.fromEntries(Object.keys(b).map((id) => [id, Math.max(a[id] ?? 0, b[id])])) });`;
const COUNTER_OF_OPERATIONS = `// A CRDT whose replicas exchange operations.
export class Tally {
  value = 0;
  increment(amount) { this.apply({ amount }); return { amount }; }
  apply(operation) { this.value += operation.amount; }
}`;

/** The first file that a scan tells the user to save. */
function readTemplate(text) {
  const [, path, source] = /save this as (\S+), .*\n((?: {4}.*\n)+)/.exec(text);
  return { path, source };
}

test.each([
  [
    "states",
    COUNTER_FUNCTIONS,
    [
      "crdt.empty()",
      "(app.data = crdt.increment(app.data, app.id, 1))",
      "app.data",
      "(app.data = crdt.merge(app.data, theirs))",
      "crdt.total(app.data)",
    ],
  ],
  [
    "operations",
    COUNTER_OF_OPERATIONS,
    ["new Tally()", "app.data.increment(1)", "app.data.apply(operation)", "app.data.value"],
  ],
])("the template for a CRDT of %s is refused until it is filled in, and then passes", async (model, crdt, values) => {
  const cwd = project({ "src/likes.mjs": crdt });
  const text = formatScan(await scanProject(cwd), cwd);
  let { path, source } = readTemplate(text);
  if (model === "operations") source = source.replace(/ +actions:.*\n.*\n.*\n/, text.split("merge with:\n")[1]);
  function run(definition) {
    writeFileSync(join(cwd, path), definition);
    return startHarness(["converge", "--crdt", `./${path}`, "--schedules", "30", "--threads", "1", "--seed", "1"], cwd);
  }
  expect(await run(source)).toMatchObject({ exitCode: 64, stderr: expect.stringContaining("a new replica") });
  const { exitCode, stdout, stderr } = await run(source.replaceAll(/undefined \/\*.*?\*\//g, () => values.shift()));
  expect(exitCode, text + stdout + stderr).toBe(0);
});

test.each([
  ["an async function", LOCK],
  ["a method", `export default { async acquire(key) { return redis.set(key, 1, "PX", 9, "NX"); } };`],
  [
    "no telling name",
    `exports.once = async (key, run) => { if (await redis.set(key, 1, "NX")) try { await run(); } finally { redis.del(key); } };`,
  ],
])("a lock in a file of any name is found: %s", async (_, source) => {
  const commands = await listCommands({ "package.json": manifest(["not-installed"]), "util.js": source });
  expect(commands).toEqual(["explore --lock ./util.js"]);
});

test("look-alikes are not listed, and the scan says what it looked for", async () => {
  const cwd = project({
    "thread.js": 'import { Worker } from "node:worker_threads"; new Worker("./task.js");',
    "block-list.js": 'export const blockUser = (id) => redis.set(id, 1, "NX");',
    "settings.js": "export const merge = (defaults, given) => ({ ...defaults, ...given });",
    "test/lock.test.js": LOCK,
    "dist/lock.js": LOCK,
    "broken.ts": `${BULLMQ} new Worker(((`,
    "package.json": "[",
  });
  expect(formatScan(await scanProject(cwd), cwd)).toMatch(/^Nothing to test was found in 5 source files.*BullMQ/s);
});

test("only the missing variables of .env.example are named", async () => {
  const cwd = project({
    "w.mjs": `${BULLMQ} new Worker("q", run);`,
    ".env.example": "REDIS_URL=\nHOME=\nSHOP_REGION=eu\nSHOP_KEY=FAKE-value",
    ".env": "SHOP_REGION=us",
  });
  const text = formatScan(await scanProject(cwd), cwd);
  expect(text).toContain("not set: SHOP_KEY.");
  expect(text).not.toContain("FAKE");
});

test("a placeholder for an encryption key is pointed out, unlike one for an API key", async () => {
  const cwd = project({
    "w.mjs": `${BULLMQ} new Worker("q", run);`,
    ".env.example": "SHOP_API_KEY=your-key\nSHOP_ENCRYPTION_KEY=your-key\nOLD_ENCRYPTION_KEY=00ff",
  });
  expect(formatScan(await scanProject(cwd), cwd)).toContain("only a placeholder for SHOP_ENCRYPTION_KEY. Generate");
});

test("a scan writes nothing, runs no script and reaches no server", async () => {
  const server = await usersServer();
  const cwd = project({
    "package.json": manifest(["ioredis"], { start: "touch started", build: "touch built" }),
    "lock.mjs": `import { writeFileSync } from "node:fs"; writeFileSync("loaded", "");
      ${LOCK.replace("process.env.REDIS_URL", String(server.port))}`,
    "region-lock.mjs": `console.error("Set SHOP_REGION."); process.exit(1); ${LOCK}`,
  });
  const before = readdirSync(cwd);
  const { stdout, exitCode } = await startHarness(["scan"], cwd);
  expect(stdout).toMatch(/in lock\.mjs\n.*--call 'withLock\(name, ttlMs, work\)'\n {2}Verified/);
  expect(stdout).toMatch(/in region-lock\.mjs\n.*\n {2}Not verified.*Set SHOP_REGION\./s);
  expect([exitCode, readdirSync(cwd), server.connections]).toEqual([0, before, 0]);
});

test("a lock that checks its settings gets those of .env.example", async () => {
  const commands = await listCommands({
    ".env.example": "SHOP_NAME=My shop\nOTHER=1\nPORT=3000",
    "lock.mjs": `for (const name of ["SHOP_NAME", "PORT", "PAY_URL"]) if (!process.env[name]) throw new Error("Set " + name); ${LOCK}`,
  });
  expect(commands).toEqual([
    "SHOP_NAME='My shop' PORT=3000 PAY_URL=https://service.example explore --lock ./lock.mjs --call 'withLock(name, ttlMs, work)'",
  ]);
});

test("scan rejects a folder that does not exist", async () => {
  expect(await startHarness(["scan", "nowhere"], project({}))).toMatchObject({
    exitCode: 64,
    stderr: expect.stringContaining("nowhere is not a folder"),
  });
});

test("init leads with the project's lock, whose command fails", async () => {
  const cwd = project({ "src/redis-lock.mjs": LOCK });
  const { stdout } = await startHarness(["init"], cwd);
  expect(stdout).toMatch(/^A lock, in src\/redis-lock\.mjs.*wrote {2}my-lock\.ts/s);
  const command = stdout.split("\n").at(-1).replace("npx harness", `node ${bin}`);
  const run = await execa("sh", ["-c", `${command} --schedules 5 --seed 1 --threads 1`], { cwd, reject: false });
  expect([run.exitCode, run.stdout.includes("an example")]).toEqual([1, false]);
  expect((await startHarness(["scan"], cwd)).stdout).not.toContain("my-");
});

test("a run says that it tested an example, until the example is edited", async () => {
  const cwd = project({});
  await startHarness(["init"], cwd);
  const run = async () =>
    (await startHarness(["converge", "--crdt", "./my-crdt.ts", "--schedules", "20", "--threads", "1"], cwd)).stdout;
  expect(await run()).toContain("tested an example from harness init (my-crdt.ts)");
  const file = join(cwd, "my-crdt.ts");
  writeFileSync(file, readFileSync(file, "utf8").replaceAll("stock", "likes"));
  expect(await run()).not.toContain("an example");
});

test("a CRDT without a merge function is found by its file name, unless it wraps a library", async () => {
  const scan = async (source) => {
    const cwd = project({ "src/crdt.ts": `${source} export class Engine { step(operation) {} }` });
    return formatScan(await scanProject(cwd), cwd);
  };
  expect(await scan("")).toMatch(/A hand-written CRDT.*, in src.crdt.ts/);
  expect(await scan('import * as Y from "yjs";')).not.toContain("hand-written CRDT");
});

test.each([
  [
    "pg-boss's fetch",
    { "package.json": manifest(["pg-boss"], { start: "node poll.js" }), "poll.js": 'await boss.fetch("mail");' },
    "app --start 'node holdfast.job.mjs {id}' --postgres empty -- npm start",
  ],
  [
    "graphile-worker's folder of tasks",
    {
      "package.json": manifest(["graphile-worker"], {
        build: "tsc",
        schema: "graphile-worker --schema-only",
        jobs: "cd dist && graphile-worker",
      }),
      "src/tasks/send.ts": "export default send;",
    },
    "npm run build && app --start 'npx tsx holdfast.job.ts {id}' --postgres empty -- npm run jobs",
  ],
  [
    "a watcher's quoted command",
    {
      "package.json": manifest(["bullmq"], { dev: 'nodemon -x "node -r dotenv/config" main.js' }),
      "main.js": `${BULLMQ} new Worker("mail", send);`,
    },
    "app --bullmq mail -- node -r dotenv/config main.js",
  ],
  [
    "Celery's queues",
    { "tasks.py": 'app = Celery("shop")\napp.conf.task_routes = {"send": {"queue": "mail"}}' },
    "app --start 'python holdfast_job.py {id}' -- celery -A tasks worker -Q celery,mail",
  ],
  [
    "PostgreSQL in a workspace package",
    {
      "db/package.json": manifest(["pg", "knex"], {}, { name: "@shop/db" }),
      "jobs/package.json": manifest(["bullmq", "@shop/db"], { start: "node main.js" }),
      "jobs/main.js": `${BULLMQ} new Worker("mail", send);`,
    },
    "(cd jobs && app --start 'node holdfast.job.mjs {id}' --postgres 'cd ../db && npx knex migrate:latest' -- npm start)",
  ],
])("the scan knows %s", async (_, files, command) => {
  expect(await listCommands(files)).toEqual([command]);
});

test("a signal stops a scan that is busy reading", async () => {
  const source = `${BULLMQ} new Worker("mail", send); ${"queue.add(a.b, { c: [1, 2] });\n".repeat(8_000)}`;
  const cwd = project(Object.fromEntries(Array.from({ length: 200 }, (_, at) => [`${at}.js`, source])));
  const run = startHarness(["scan"], cwd);
  await sleep(3_000);
  run.kill("SIGTERM");
  const { exitCode, signal, stdout } = await run;
  expect([exitCode ?? signal, stdout]).toEqual([expect.toBeOneOf([143, "SIGTERM"]), ""]);
});

test("a job's own data gets no id in a limit or a flag", async () => {
  const [command] = await listCommands({
    "w.mjs": `${BULLMQ} new Worker("q", (job) => { const { userId, hourlyLimit, isRetry } = job.data; });`,
  });
  expect(command).toContain('{"userId":"{id}","hourlyLimit":100,"isRetry":false}');
});

test.each([
  ["bullmq", `${BULLMQ} new Worker("mail", send);`, 'new Queue("mail").add("welcome", { userId })'],
  ["pg-boss", 'boss.work("mail", send);', 'boss.send("mail", { userId })'],
])("the template for a job of %s calls the function that adds it, once it is filled in", async (queue, worker, add) => {
  const cwd = project({
    "package.json": manifest([queue, "pg"], { start: "node w.mjs" }),
    "w.mjs": `import "pg"; ${worker}`,
    "src/mail.mjs": `class Queue { add = (_, data) => console.log(data.userId); } const boss = { send: new Queue().add };
      export const other = () => {};
      export async function welcome(userId) { await ${add}; }`,
  });
  const { path, source } = readTemplate(formatScan(await scanProject(cwd), cwd));
  function run(text) {
    writeFileSync(join(cwd, path), text);
    return execa("node", [path, "7"], { cwd, reject: false });
  }
  expect(source).toContain("src/mail.mjs:3");
  expect(await run(source)).toMatchObject({ exitCode: 1, stderr: expect.stringContaining("TODO") });
  expect(await run(source.replace(/throw .*/, "const userId = id;"))).toMatchObject({ exitCode: 0, stdout: "7" });
});

test("every other service is listed, with the options that provide or stub it", async () => {
  const cwd = project({
    "package.json": manifest(["bullmq", "mongoose", "@elastic/elasticsearch"]),
    "w.mjs": `${BULLMQ} connect(process.env.MONGO_URI, process.env.ELASTIC_URL); new Worker("q", run);`,
  });
  const text = formatScan(await scanProject(cwd), cwd);
  expect(text).toContain("app --start 'node holdfast.job.mjs {id}' -- node w.mjs");
  expect(text).toContain("--allow-port 27017 --env MONGO_URI=mongodb://localhost:27017/test");
  expect(text).toMatch(/--scenario stubs.mjs --env ELASTIC_URL=http:..localhost:9200\n.*\n +"localhost:9200"/);
});
