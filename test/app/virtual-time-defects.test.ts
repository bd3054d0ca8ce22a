// @module-tag long
// @module-tag build

import { cpSync, existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { execa } from "execa";
import { describe, expect, test } from "vitest";
import { parse } from "yaml";
import { bin, latestRun } from "../support/run-harness.ts";
import { project } from "../support/virtual-project.ts";

const queue = ["--effect", "sent invoice (\\S+)", "--start", "node enqueue.mjs {id}"];
const worker = ["--", "node", "worker.mjs"];
const orders = ["--request", "POST /orders/{id}"];

describe("harness app --virtual", { timeout: 300_000 }, () => {
  test("reports a duplicate and a crash as separately replayable findings, and warns of a key without a TTL", async () => {
    const { cwd, harness } = project();
    writeFileSync(
      join(cwd, "three.mjs"),
      `import { createServer } from "node:http";
      import { Redis } from "ioredis";
      const redis = new Redis({ maxRetriesPerRequest: 0 }).on("error", () => {});
      createServer(async ({ url }, response) => {
        console.log("stored", url);
        await redis.incr("hits:" + url);
        await redis.expire("hits:" + url, 60).catch(() => {});
        response.end();
      }).listen(process.env.PORT);`,
    );
    const search = [
      "--virtual",
      "--json",
      "--seed",
      "1",
      "--schedules",
      "12",
      "--only-faults",
      "reset,reset-after-apply",
    ];
    const { result } = await harness([
      "app",
      ...search,
      ...orders,
      "--effect",
      "stored (\\S+)",
      "--",
      "node three.mjs",
    ]);
    expect([result.counterexample, ...result.further].map(({ property }) => property)).toEqual([
      "no crash",
      "exactly once",
    ]);
    expect(result.counterexample.message).toContain("This is an unhandled promise rejection");
    expect(result.warnings.join()).toMatch(/The key hits:\S+ has no TTL.*EXPIRE .* at three\.mjs:7/);
    const again = await harness(["replay", join(latestRun(cwd), "finding-2/counterexample.json"), "--json"]);
    expect(again.violated).toContain("exactly once");
  });

  test("fails a duplicate job by default, but allows it with --guarantee at-least-once", async () => {
    const { app } = project();
    const safe = [...queue, "--env", "SAFE=1", "--skip-faults", "worker-terminate"];
    expect((await app(...safe, ...worker)).result.counterexample.message).toMatch(/was done twice/);
    const allowed = await app(...safe, "--guarantee", "at-least-once", ...worker);
    expect(allowed.exitCode, allowed.stdout).toBe(0);
    expect(allowed.held).toEqual(expect.arrayContaining(["at least once", "recovery", "no crash"]));
    expect(allowed.result.leftOut.join()).toContain("failovers");
  });

  test("finds one stuck worker although the other does all the work", async () => {
    const { app } = project();
    const once = [...queue, "--guarantee", "at-most-once", "--only-faults", "reset,reset-after-apply"];
    const stuck = await app(...once, "--env", "GIVES_UP=1", ...worker);
    expect(stuck.violated).toEqual(["recovery"]);
    expect(stuck.result.counterexample.schedule.faults).toHaveLength(1);
    expect((await app(...once, ...worker)).exitCode).toBe(0);
  });

  test("reports a job left in a sorted set as stuck, unless it is redelivered within a day", async () => {
    const { cwd, app, harness } = project();
    const source = readFileSync("test/fixtures/app/hour.mjs", "utf8").replace("sleep(40)", "sleep(2_000)");
    writeFileSync(join(cwd, "hour.mjs"), source.replaceAll('"waiting"', '"jobs"'));
    writeFileSync(join(cwd, "never.mjs"), source.replaceAll('"waiting"', '"jobs"').replace("3_600", "1e9"));
    const killed = [...queue, "--guarantee", "at-least-once", "--only-faults", "worker-kill", "--", "node"];
    const stuck = await app(...killed, "never.mjs");
    expect(stuck.violated).toEqual(["recovery"]);
    expect(stuck.result.counterexample.message).toContain("work still waited in unacked_index");
    const late = await harness([
      "app",
      "--virtual",
      "--json",
      "--seed",
      "1",
      "--schedules",
      "12",
      ...killed,
      "hour.mjs",
    ]);
    expect([late.exitCode, late.result.limits[0].message]).toEqual([0, expect.stringContaining("late, but not lost")]);
  });

  test("drops responses of the --effect-http endpoint, and so exposes a client that retries without an idempotency key", async () => {
    const { cwd, app } = project();
    const source = readFileSync(join(cwd, "worker.mjs"), "utf8");
    const sends = (send) => source.replace(/console\.log\(.*\);/, send);
    const post = 'fetch(process.env.EFFECTS_URL + "/" + job, { method: "POST"';
    writeFileSync(
      join(cwd, "once.mjs"),
      sends(`await ${post}, headers: { "Idempotency-Key": job } }).catch(() => {});`),
    );
    writeFileSync(join(cwd, "again.mjs"), sends(`await ${post} }).catch(() => ${post} }));`));
    const mail = [
      "--effect-http",
      "path",
      ...queue.slice(2),
      "--env",
      "SAFE=1",
      "--only-faults",
      "reset,delay-request",
      "--",
      "node",
    ];
    const once = await app(...mail, "once.mjs");
    expect(once.exitCode, once.stdout).toBe(0);
    expect((await app(...mail, "again.mjs")).result.counterexample.message).toMatch(/was done twice/);
  });

  test("fails a duplicate job after SIGTERM, unless the worker was killed after its grace period", async () => {
    const { cwd, app } = project();
    const afterEffect = 'await redis.get("tax"); while (globalThis.isTold) await sleep(1_000); if (SAFE) await';
    const source = readFileSync(join(cwd, "worker.mjs"), "utf8").replace("if (SAFE) await", afterEffect);
    writeFileSync(join(cwd, "ends.mjs"), source);
    writeFileSync(join(cwd, "stays.mjs"), `process.on("SIGTERM", () => (globalThis.isTold = true));\n${source}`);
    const told = [...queue, "--env", "SAFE=1", "--guarantee", "at-least-once", "--only-faults", "worker-terminate"];
    expect((await app(...told, "--", "node", "ends.mjs")).result.counterexample.message).toContain("sends SIGTERM");
    const killed = await app(...told, "--", "node", "stays.mjs");
    expect(killed.exitCode, killed.stdout).toBe(0);
  });

  test("explains that a lost job cannot be identified if the output has no job ids", async () => {
    const { cwd, app } = project();
    const source = readFileSync(join(cwd, "worker.mjs"), "utf8");
    writeFileSync(join(cwd, "nameless.mjs"), source.replace("sent invoice ", `sent invoice \${crypto.randomUUID()} `));
    const { result } = await app(...queue, "--only-faults", "worker-kill", "--", "node", "nameless.mjs");
    expect(result.counterexample.message).toMatch(
      /^A job was accepted.*\nThe job cannot be identified, because effects were only counted/,
    );
  });

  test("detects lost jobs even if every batch reuses the same job ids", async () => {
    const { app } = project();
    const batch = ["--effect", "sent invoice (\\S+)", "--start", "node enqueue.mjs", "--only-faults", "worker-kill"];
    expect((await app(...batch, ...worker)).result.counterexample.message).toMatch(/^Job [abc] was accepted/);
    expect((await app(...batch, "--env", "SAFE=1", "--guarantee", "at-least-once", ...worker)).exitCode).toBe(0);
  });

  test("applies --answer-within, --never and --role to a service started by npm start", async () => {
    const { app } = project();
    const within = [...orders, "--assume", "no-effects", "--answer-within", "2s"];
    expect((await app(...within, "--env", "TIMEOUT_MS=9000", "--", "npm", "start")).violated).toEqual([
      "answer within 2 s",
    ]);
    expect((await app(...within, "--role", "api:2=npm start", "--role", "worker=node worker.mjs")).exitCode).toBe(0);
    expect((await app(...orders, "--never", "stored /orders/5", "--", "npm start")).violated).toEqual(["never"]);
  });

  test("injects no fault into a process's connection to itself", async () => {
    const { cwd, app } = project();
    const asksItself = `process.env.PORT = "4100";
      await import("./server.mjs");
      for (let id = 1; ; id++) {
        await fetch(\`http://127.0.0.1:4100/\${process.env.HOSTNAME}-\${id}\`, { method: "POST" });
        await new Promise((resolve) => setTimeout(resolve, 500));
      }`;
    writeFileSync(join(cwd, "asks-itself.mjs"), asksItself);
    const { exitCode, stdout } = await app(
      "--effect",
      "stored (\\S+)",
      "--only-faults",
      "reset",
      "--",
      "node asks-itself.mjs",
    );
    expect(exitCode, stdout).toBe(0);
  });

  test("runs --check only after buffered writes reach Redis, and rejects a check script that cannot load", async () => {
    const { cwd, app } = project();
    const client = `import { Redis } from "ioredis";
      const redis = new Redis({ maxRetriesPerRequest: null, retryStrategy: () => 20_000 }).on("error", () => {});`;
    writeFileSync(
      join(cwd, "behind.mjs"),
      `${client} import { createServer } from "node:http";
      createServer(({ url }, response) => { redis.sadd("orders", url); console.log("stored", url); response.end(); }).listen(process.env.PORT);`,
    );
    writeFileSync(
      join(cwd, "all.mjs"),
      `${client} import { readFileSync } from "node:fs";
      const effects = readFileSync(process.env.EFFECTS_FILE, "utf8").trim().split("\\n");
      process.exit((await redis.scard("orders")) === effects.length ? 0 : 1);`,
    );
    writeFileSync(join(cwd, "typo.mjs"), "const = 1;");
    const checked = (file: string) =>
      app(
        ...orders,
        "--effect",
        "stored (\\S+)",
        "--only-faults",
        "reset",
        "--check",
        `node ${file}`,
        "--",
        "node behind.mjs",
      );
    const { exitCode, stdout } = await checked("all.mjs");
    expect(exitCode, stdout).toBe(0);
    expect(await checked("typo.mjs")).toMatchObject({ exitCode: 64, stderr: expect.stringContaining("typo.mjs") });
  });

  test("tolerates a failing --start command during a fault, but treats it as a usage error otherwise", async () => {
    const { cwd, app } = project();
    const client = `const post = (path) => fetch(process.env.APP_URL + path, { method: "POST" });
      const [taken, order] = [await post("/taken"), await post("/orders/" + process.argv[2])];
      process.exit(taken.status === 409 && order.ok ? 0 : 1);`;
    writeFileSync(join(cwd, "client.mjs"), client);
    const load = ["--http", "--start", "node client.mjs {id}", "--only-faults", "refuse", "--assume", "no-effects"];
    const { exitCode, stdout } = await app(...load, "--", "npm start");
    expect(exitCode, stdout).toBe(0);
    const refused = await app(...load, "--env", "TOKEN=wanted-token", "--", "npm start");
    expect([refused.exitCode, refused.stderr]).toEqual([64, expect.stringContaining("POST /taken: status 401")]);
  });

  test("says that a service exited before listening, instead of reporting a start-up timeout", async () => {
    const { cwd, app } = project();
    writeFileSync(join(cwd, "ends.mjs"), "");
    const { exitCode, stderr } = await app(...orders, "--", "node", "ends.mjs");
    expect([exitCode, stderr]).toEqual([64, expect.stringContaining("The program exited before it listened on PORT.")]);
  });

  test("reports process.abort() as a crash, and reports different jobs that send the same Idempotency-Key", async () => {
    const { cwd, app } = project();
    const source = readFileSync(join(cwd, "server.mjs"), "utf8");
    writeFileSync(join(cwd, "aborts.mjs"), `${source}\nredis.on("close", () => process.abort());`);
    const crashed = await app(...orders, "--only-faults", "reset,reset-after-apply", "--", "node aborts.mjs");
    expect(crashed.result.counterexample).toMatchObject({
      property: "no crash",
      message: expect.stringContaining("SIGABRT"),
    });
    const charge =
      'await fetch(process.env.EFFECTS_URL + url, { method: "POST", headers: { "Idempotency-Key": "k" } });';
    writeFileSync(join(cwd, "one-key.mjs"), source.replace(/console\.log\(.*\);/, charge));
    const shared = await app(...orders, "--effect-http", "path", "--", "node one-key.mjs");
    expect(shared.result.counterexample.message).toContain("Different jobs share one Idempotency-Key");
  });

  test("lets --check read the --postgres rows, as real runs do", async () => {
    const { harness, app } = project();
    const rows = [...orders, "--postgres", "schema.sql", "--env", "ROWS=1", "--check", "node check.mjs"];
    const found = await app(...rows, "--only-faults", "reset,reset-after-apply", "--", "npm start");
    expect(found.result.counterexample.message).toMatch(/two rows for \/orders\/\d/);
    expect((await harness(["replay", "--real", "--json"])).violated).toEqual(["check"]);
    const real = await harness([
      "app",
      "--json",
      "--listen",
      "0",
      "--faults",
      "none",
      "--jobs",
      "5",
      ...rows,
      "--",
      "npm start",
    ]);
    expect(real.held, real.stderr).toContain("check");
  });

  test("is exported by harness init as a simulation and a CI workflow, without secrets", async () => {
    const { cwd, harness, app } = project();
    expect((await harness(["init", "--ci"])).exitCode).toBe(64);
    const secret = "s3cr3t-of-the-test";
    const login = ["--env", `TOKEN=${secret}`, "--header", `Authorization: Bearer ${secret}`];
    const late = [...orders, ...login, "--answer-within", "2s", "--env", "TIMEOUT_MS=9000"];
    expect((await app(...late, "--", "node", "server.mjs")).violated).toEqual(["answer within 2 s"]);
    await harness(["init", "--from-app", "--dir", "sims"]);
    await harness(["init", "--ci"]);
    const workflow = readFileSync(join(cwd, ".github/workflows/holdfast.yml"), "utf8");
    expect(workflow + readFileSync(join(cwd, "sims/service.sim.mjs"), "utf8")).not.toContain(secret);
    const { env, jobs } = parse(workflow);
    const secrets = Object.fromEntries(Object.keys(env).map((name) => [name, secret]));
    const explored = await harness(["explore", "sims/service.sim.mjs", "--json", "--seed", "1"], secrets);
    expect(explored.violated, explored.stderr).toEqual(["answer within 2 s"]);

    mkdirSync(join(cwd, "counterexamples"));
    cpSync(join(latestRun(cwd), "counterexample.json"), join(cwd, "counterexamples/late.json"));
    const steps = jobs.gate.steps.filter(({ run }) => run?.includes("harness"));
    expect(steps).toHaveLength(2);
    for (const { run } of steps) {
      const line = run.replaceAll("npx --no-install harness", `node ${bin}`);
      const { exitCode, stdout } = await execa("bash", ["-ec", line], { cwd, env: secrets, reject: false });
      expect([exitCode, stdout]).toEqual([1, expect.stringContaining("✗ answer within 2 s")]);
    }
    expect(existsSync(join(cwd, "harness.config.ts"))).toBe(false);
  });
});
