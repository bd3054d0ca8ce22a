// @module-tag long
// @module-tag build

// Checks that real runs record late releases, last commands and keys without a TTL. Unit tests cover how they
// are judged.
import { expect, test, vi } from "vitest";
import { blamesProgram, enqueue, fixture, runApp, sent } from "../support/run-app.ts";

vi.setConfig({ testTimeout: 600_000 });

test.each([
  ["a lock that always expires in its job fails", [], ["lock too short"]],
  ["a claim that is meant to expire does not fail", ["--env", "CLAIMS=1"], []],
])("harness app detects lock TTLs that are too short: %s", async (_, env, expected) => {
  const options = [...sent, "--start", `${enqueue} 6`, "--faults", "none", ...env, ...blamesProgram];
  const { classes, why } = await runApp(options, ["node", fixture("short-lease.mjs")]);
  expect(classes, why).toEqual(expected);
});

test("a stuck-job finding names the killed worker's last command and the key it left without a TTL", async () => {
  const faults = ["--faults", "worker-kill(on=effect, nth=2, target=worker:1)", "--duration", "10s"];
  const options = [...sent, "--workers", "1", ...faults, "--recover-within", "3s", ...blamesProgram];
  const { why } = await runApp(options, ["node", fixture("counts-slots.mjs")]);
  expect(why).toContain("Worker 1 was killed after INCR running. The key running was left without a TTL");
});
