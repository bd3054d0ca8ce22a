// @module-tag gate
// @module-tag build

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "vitest";
import { runApp as runFromCode } from "../../harness/api/runs.ts";
import { freePort } from "../../harness/core/ports.ts";
import { hasRedis } from "../needs-redis.ts";
import { enqueue, fixture, home, runApp, sent } from "../support/run-app.ts";

const worker = ["node", fixture("worker.mjs")];

test
  .runIf(hasRedis)
  .concurrent(
    "harness app passes --env to the --start and --check commands, and gives --check the recorded job effects",
    async ({ expect }) => {
      const start = `test "$WHO" = 0 && REDIS_URL=$QUEUE_REDIS ${enqueue} 9`;
      const check = 'test "$WHO" = 0 && head -1 "$EFFECTS_FILE" && test "$(wc -l < "$EFFECTS_FILE")" -eq 8';
      const env = ["--env", "QUEUE_REDIS={url}", "--env", "WHO={worker}", "--workers", "1", "--show-output"];
      const { result, stderr, states } = await runApp(
        [...sent, ...env, "--start", start, "--check", check, "--never", "invoice 7", "--faults", "none"],
        worker,
      );
      expect(result?.jobs).toMatchObject({ done: 9, twice: 0 });
      expect(stderr.match(/^worker 1 \| sent invoice \d$/gm)).toHaveLength(9);
      expect(states).toMatchObject({ "exactly once": "held", check: "violated", never: "violated" });
      const [line = ""] = result?.properties?.flatMap((one) => ("evidence" in one && one.evidence) || []) ?? [];
      expect(JSON.parse(line)).toMatchObject({
        job: "1",
        worker: 1,
        text: "sent invoice 1",
        timeMs: expect.any(Number),
      });
    },
  );

test
  .runIf(hasRedis)
  .concurrent(
    "a --start command whose jobs never reach Redis is run only three times before harness app exits with 64",
    async ({ expect }) => {
      const file = join(home, "elsewhere");
      const { exitCode, stderr } = await runApp(
        [...sent, "--workers", "1", "--allow-write", home, "--start", `echo {id} >> ${file}`],
        worker,
      );
      expect({ exitCode, added: readFileSync(file, "utf8") }).toEqual({ exitCode: 64, added: "1\n2\n6\n" });
      expect(stderr).toContain("Neither this run's Redis nor a worker received anything");
    },
  );

test
  .runIf(hasRedis)
  .concurrent(
    "a --start command that fails without faults ends the run with 64, and its output is saved",
    async ({ expect }) => {
      const { exitCode, stderr } = await runApp(
        [...sent, "--out", "refused", "--workers", "1", "--start", "echo no queue; exit 3"],
        worker,
      );
      expect(exitCode).toBe(64);
      expect(stderr).toMatch(/ended with code 3.*no queue.*failed-start/s);
      expect(readFileSync(join(home, "refused", "failed-start", "calm-start.log"), "utf8")).toBe("no queue\n");
    },
  );

test.for([
  [{ check: "true", http: true }, "--http needs traffic"],
  [{ request: "orders" }, "--request orders: write a method and a path"],
  [{ never: ["a|"] }, "--never a|: it matches every line"],
  [{ never: ["a"], answerWithin: "2s" }, "--answer-within measures the requests to APP_URL"],
  [{ never: ["a"], role: ["node api.js"] }, "--role node api.js: write NAME=COMMAND"],
  [{ never: ["a"], role: ["worker=sleep 1"] }, "the role worker is already defined"],
  [{ never: ["a"], onlyFaults: ["reset"], faults: ["none"] }, "--only-faults chooses among the default faults"],
  [{ effectSql: "SELECT 1" }, "--effect-sql queries the run's private PostgreSQL"],
  [{ never: ["a"], assume: ["job-lock="] }, "--assume job-lock=: write "],
  [{ never: ["a"], bullmq: "q", jobOptions: "3" }, "--job-options 3: write an object"],
  [{ schedules: 3 }, "--schedules applies only with --virtual, --scenario or --tests"],
  // `bail` is valid in a real run, so validation continues to the missing check.
  [{ bail: true }, "Or specify another check"],
  [{}, "Or specify another check"],
] as const)("the library API rejects the invalid app options %j", async ([options, message], { expect }) => {
  await expect(runFromCode({ ...options, command: worker, cwd: home })).rejects.toThrow(message);
});

test.runIf(hasRedis).concurrent("a worker with a hard-coded port reaches Redis with --listen", async ({ expect }) => {
  const port = await freePort("127.0.0.1");
  const options = ["--listen", `${port}`, "--env", `REDIS_URL=redis://127.0.0.1:${port}`, "--workers", "1"];
  const { result, why } = await runApp([...options, ...sent, "--start", `${enqueue} 3`, "--faults", "none"], worker);
  expect(result?.jobs, why).toMatchObject({ done: 3, twice: 0 });
});
