import { describe, test } from "vitest";
import { home } from "../support/run-app.ts";
import { startHarness } from "../support/run-harness.ts";
import { atLeastOnce, killAtEachStep, payments } from "./kill-steps.ts";

describe.runIf(process.platform === "linux").concurrent("worker-kill at every step", { timeout: 900_000 }, () => {
  test("names the gap between two commands, and `harness check` agrees", async ({ expect }) => {
    const { result, outcomes, steps, exitCode, why } = await killAtEachStep(atLeastOnce, "WAY=two commands");
    expect([exitCode, outcomes], why).toEqual([1, "safe,lost,safe,repeated,safe"]);
    expect(why).toContain("between LPOP waiting and HSET taken");
    expect(steps[2].backAfterMs).toBeGreaterThan(600_000);
    expect(steps[3].redeliveryCommands).toEqual(expect.arrayContaining(["LPOP waiting", "HSET taken"]));
    expect(result.limits).toMatchObject([{ message: expect.stringContaining("runs twice") }]);
    const checked = await startHarness(["check", `harness-results/${result.id}`, "--json"], home);
    expect(JSON.parse(checked.stdout)).toEqual(result);
  });

  test("passes a transaction whose claim expires after six hours", async ({ expect }) => {
    const { outcomes, exitCode, why } = await killAtEachStep(payments, "WAY=transaction");
    expect([exitCode, outcomes], why).toEqual([0, "safe,safe,safe"]);
  });
});
