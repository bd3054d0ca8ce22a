// @module-tag long
// @module-tag build

import { describe, test } from "vitest";
import { drawRecipe } from "../fixtures/generated-workers/recipes.ts";
import { crashWorker } from "../soak/generated-workers.ts";
import { atLeastOnce, killAtEachStep, payments } from "../support/kill-steps.ts";
import { canBeAlone, harnessAlone } from "../support/one-loopback-address.ts";
import { fixture, home } from "../support/run-app.ts";
import { startHarness } from "../support/run-harness.ts";

describe
  .runIf(process.platform === "linux")
  .concurrent("the crash test, which kills a worker after each command of a job", { timeout: 900_000 }, () => {
    test("names the two commands between which a job is lost, and harness check agrees", async ({ expect }) => {
      const { result, outcomes, steps, exitCode, why } = await killAtEachStep(atLeastOnce, "WAY=two commands");
      expect([exitCode, outcomes], why).toEqual([1, "safe,lost,safe,repeated,safe"]);
      expect(why).toMatch(/between `LPOP waiting` and `HSET taken 2 \d+`/);
      expect(steps[2].backAfterMs).toBeGreaterThan(600_000);
      expect(steps[1].timeline.map(({ text }) => text)).toEqual(["takes the job", "LPOP waiting", "is killed"]);
      expect(result.limits).toMatchObject([{ message: expect.stringContaining("can be repeated") }]);
      const checked = await startHarness(["check", `harness-results/${result.id}`, "--json"], home);
      expect(JSON.parse(checked.stdout)).toEqual(result);
    });

    test.for([
      [2, /orders.refunded: 20, expected 10.* `UPDATE orders SET refunded = refunded \+ 10 WHERE id = 2`/],
      [28, /"taking 3 jobs"/],
    ])(
      "reports the independently computed outcome at each crash point of generated worker %i",
      async ([index, text], { expect }) => {
        const { seen, expected, result } = await crashWorker(drawRecipe(1, index));
        expect(seen, result.statusReason).toEqual(expected);
        expect(JSON.stringify([result.statusReason, result.crashSteps])).toMatch(text);
      },
    );

    test.runIf(canBeAlone())("never connects to an existing server on port 6379", async ({ expect }) => {
      const file = fixture("crash-queue.mjs");
      const server = `node -e 'net.createServer(() => console.error("was visited")).listen(6379, "127.0.0.1", () => fs.writeFileSync("listens", ""))'`;
      const work = [
        "--workers",
        "1",
        "--only-faults",
        "worker-kill",
        "--env",
        "TIMEOUT_S=30",
        "--start",
        `node ${file} {id}`,
      ];
      const { stdout, stderr } = await harnessAlone(
        ["app", "--json", ...atLeastOnce, ...work, "--", "node", file],
        home,
        {
          server,
          before: "until [ -e listens ]; do sleep 0.1; done",
        },
      );
      expect(JSON.parse(stdout), stderr).toMatchObject({ status: "passed", crashSteps: { steps: { length: 4 } } });
      expect(stderr).not.toContain("was visited");
    });

    test("passes a worker that uses a transaction, even if its job claim takes six hours to expire", async ({
      expect,
    }) => {
      const { outcomes, exitCode, why } = await killAtEachStep(payments, "WAY=transaction");
      expect([exitCode, outcomes], why).toEqual([0, "safe,safe,safe"]);
    });
  });
