// @module-tag long
// @module-tag build

import { existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test, vi } from "vitest";
import { FIXED, makeService, NO_FAULTS } from "../fixtures/scenario/project.ts";
import { findPython } from "../support/interpreters.ts";
import { leftoversOf } from "../support/run-harness.ts";

test("data that only an expiring lock protects fails, unless pauses are ruled out", async () => {
  const { play } = makeService();
  const options = [...FIXED, "--skip-faults", "reset,reset-after-apply,worker-kill"];
  expect((await play("locked", ...options)).exitCode).toBe(1);
  expect((await play("locked", ...options, "--skip-faults", "worker-stop")).exitCode).toBe(0);
});

test("a service with an in-process mutex passes with one worker and fails with two", async () => {
  const { play } = makeService();
  expect((await play("inLine", ...NO_FAULTS, "--workers", "1")).exitCode).toBe(0);
  expect((await play("inLine", ...NO_FAULTS)).exitCode).toBe(1);
});

test("an action that depends on in-memory state is reported as not tested", async () => {
  const { exitCode, properties } = await makeService().play("remembered", ...FIXED, ...NO_FAULTS);
  expect(properties.filter(({ state }) => state !== "held")).toMatchObject([
    { name: "remembered", message: expect.stringContaining("Holdfast cannot reset") },
  ]);
  expect(exitCode).toBe(2);
});

test.each([
  ["the sequential baseline", 3, "writes while idle (tags)"],
  ["a test schedule", 4, "One run changed tags"],
])(
  "a service whose background timer writes to the database during %s passes with a note, and no request is skipped",
  async (_, call, note) => {
    const flags = [...NO_FAULTS, "--workers", "1", "--env", `TIMER_AT_CALL=${call}`];
    const { exitCode, said, leftOut, warnings } = await makeService().play("busy", ...flags);
    expect(exitCode, said).toBe(0);
    expect([...leftOut, ...warnings].join()).toContain(note);
    expect(leftOut.join()).not.toContain("was never sent");
  },
);

test("a scenario waits for a background poller to process an action's rows, and compares the result", async () => {
  const { exitCode, said, leftOut } = await makeService().play("upload", ...NO_FAULTS, "--env", "POLL_MS=500");
  expect(exitCode, said).toBe(0);
  expect(leftOut.join()).not.toContain("is_paid");
});

test("a race that crashes a server behind a slow shell wrapper is reported along with the other findings", async () => {
  const { play } = makeService({}, "node server.mjs; sleep 0.5; exit 1");
  const { counterexample, further = [], said } = await play("fragile", ...NO_FAULTS, "--workers", "1");
  expect(
    [counterexample, ...further].map((finding) => finding?.message),
    said,
  ).toEqual([
    expect.stringContaining("left accounts.cents at 101"),
    expect.stringMatching(/^When fragile and fragile overlapped, server ended .*TypeError/),
  ]);
});

test("two different races are reported separately even if both write to the same log", async () => {
  const { counterexample, further = [] } = await makeService().play("logged", ...NO_FAULTS);
  expect([counterexample, ...further].map(({ kind }) => kind)).toEqual([
    expect.stringContaining("join"),
    expect.stringContaining("bonus"),
  ]);
});

test("a service with hard-coded localhost databases is tested, and SIGTERM keeps its findings and stops its process", async () => {
  const laptop = "DATABASE_URL=postgres://shop@localhost/shop REDIS_URL=redis://localhost exec node server.mjs";
  const { start, cwd, harness } = makeService({}, laptop);
  const run = start("--scenario", "scenarios.mjs#several");
  const stored = join(cwd, "harness-results/latest/counterexample.json");
  await vi.waitUntil(() => existsSync(stored), { timeout: 200_000 });
  run.kill("SIGTERM");
  expect(JSON.parse((await run).stdout)).toMatchObject({
    status: "failed",
    counterexample: { property: "serializable" },
  });
  expect(leftoversOf(`simulation-${run.pid}-`)).toEqual([]);
  expect((await harness("replay", stored)).exitCode).toBe(1);
});

test.each([
  ["echo hello; sleep 600", ["--start-within", "1s"], /did not listen.*hello/s],
  ["echo no config; exit 3", [], /with code 3.*no config/s],
  [`yes ${"flood ".repeat(200)}`, [], /more than 50 MB.*flood/s],
])(
  "a service that hangs, exits or floods its output at start-up is a usage error that quotes its output (case %#)",
  async (command, flags, message) => {
    const { exitCode, stderr } = await makeService({}, command).play("add", ...flags);
    expect([exitCode, stderr]).toEqual([64, expect.stringMatching(message)]);
  },
);

test("a scenario setup that gets a 500 response is a usage error that quotes the service's output", async () => {
  const scenarios = `export const add = { actions: { a() {} }, setup: async ({ client }) => (await (await client()("/missing")).json()).user.id };`;
  const { exitCode, stderr } = await makeService(
    { "scenarios.mjs": scenarios },
    "echo no licence; node server.mjs",
  ).play("add");
  expect([exitCode, stderr]).toEqual([64, expect.stringMatching(/got 500.*server-1 may say why.*no licence/s)]);
});

test("a service that exits during a request is reported with its exit code and last output", async () => {
  const server = `import { createServer } from "node:http";
createServer(() => process.stdout.write("bye\\n", () => process.exit(4))).listen(process.env.PORT);`;
  const { counterexample } = await makeService({ "server.mjs": server }).play("add");
  expect(counterexample.message).toBe("server ended with code 4, after it printed: bye");
});

test("a non-Node HTTP client reaches the stubs through the proxy environment variables", async () => {
  const server = `import { createServer } from "node:http";
import { exec } from "node:child_process";
const calls = "curl -sf -d 1 https://pay.example/a && curl -sf -d 2 http://pay.example/b";
createServer((_, response) => exec(calls, (error) => response.writeHead(error ? 500 : 200).end())).listen(process.env.PORT);`;
  const { said } = await makeService({ "server.mjs": server }).play(
    "pay",
    "--only-faults",
    "reset",
    "--recover-within",
    "1s",
  );
  expect(said).toMatch(/After a fault, pay .*POST pay.example\/[ab]/);
});

test.skipIf(!findPython())("Python's smtplib reaches a stub by SMTP_HOST, with STARTTLS", async () => {
  const server = `import os, smtplib, ssl
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        with smtplib.SMTP(os.environ["SMTP_HOST"], int(os.environ["SMTP_PORT"]), "localhost") as smtp:
            smtp.starttls(context=ssl.create_default_context())
            smtp.login("shop", "secret")
            smtp.sendmail("shop@example.com", "ann@example.com", "Subject: Welcome\\n\\nHello")
        self.send_response(204)
        self.end_headers()
ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()`;
  const scenario = `export default {
  actions: { greet: ({ client }) => client()("/", { method: "POST" }) },
  idempotent: ["greet"],
  services: { "smtp.example": "smtp-starttls" },
};`;
  const { run } = makeService({ "server.py": server, "greet.mjs": scenario }, `${findPython()} server.py`);
  const { said } = await run("--scenario", "greet.mjs", ...NO_FAULTS, "--bail");
  expect(said).toMatch(/greet.*mail/);
});

describe("harness app --tests", () => {
  const TESTS = ["--tests", "node tests.mjs", ...NO_FAULTS];
  const listGrades = ({ routes, said }) => routes?.map(({ route, grade }) => `${route}: ${grade}`) ?? said;

  test("gives a verdict for each route that writes, stores no credentials, and supports replay and per-route accept", async () => {
    const { run, cwd, harness } = makeService();
    const result = await run(...TESTS);
    expect(listGrades(result)).toEqual([
      "POST /add: wrong data",
      "POST /tag: only an error",
      "POST /login: held",
      "POST /upload: held",
    ]);
    expect(result.leftOut.join()).toContain("(tokens.uses)");
    const files = readdirSync(join(cwd, "harness-results"), { recursive: true, withFileTypes: true }).filter((file) =>
      file.isFile(),
    );
    for (const { parentPath, name } of files)
      expect(readFileSync(join(parentPath, name), "utf8")).not.toContain("madeup");
    await harness("accept");
    expect((await harness("replay")).exitCode).toBe(1);
    const later = await run(...TESTS, "--env", "MORE=extend");
    expect([later.counterexample.kind, later.known[0].outcome]).toEqual(["POST /extend", "occurred"]);
  });

  test("a route that could not be tested makes the run UNKNOWN, unless it is declared", async () => {
    const { run } = makeService();
    const flags = [...TESTS, ...FIXED, "--env", "UPLOAD_BYTES=100000000"];
    const undeclared = await run(...flags);
    expect([undeclared.exitCode, undeclared.said]).toEqual([2, expect.stringContaining("untested=POST /upload")]);
    flags.push("--assume", "untested=POST /upload");
    const one = await run(...flags);
    expect([one.exitCode, listGrades(one)]).toEqual([0, expect.arrayContaining(["POST /upload: left out"])]);
    const two = await run(...flags, "--env", "MORE=remembered");
    expect([two.exitCode, two.said]).toEqual([2, expect.stringContaining("1 of 5 routes")]);
  });

  test("rejects a test command that sends no request, without blaming test files that did not run", async () => {
    const { run, cwd } = makeService();
    writeFileSync(join(cwd, "api.test.js"), 'const request = require("supertest");\nrequest(app).get("/");');
    const { exitCode, stderr } = await run("--tests", "true");
    expect([exitCode, stderr]).toEqual([64, expect.stringContaining("sent no request")]);
    expect(stderr).not.toContain("api.test.js");
  });
});
