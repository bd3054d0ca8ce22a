// @module-tag gate
// @module-tag build

import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "vitest";
import { enqueue, fixture, home, runApp, sent } from "../support/run-app.ts";
import { startHarness } from "../support/run-harness.ts";

const worker = ["node", fixture("worker.mjs")];

test.concurrent("harness app kills a real worker mid-job and reports the duplicate, and harness check agrees", async ({
  expect,
}) => {
  const options = [...sent, "--workers", "1", "--start", `${enqueue} 6`, "--only-faults", "worker-kill"];
  const { result, exitCode, classes, why } = await runApp(options, worker);
  expect({ exitCode, classes }, why).toEqual({ exitCode: 1, classes: ["worker ended"] });
  expect(result).toMatchObject({
    jobs: { twice: 1, lost: 0 },
    trials: [
      { fault: null, offered: 6 },
      { fault: "worker-kill", struck: true, twice: 1, harm: "violation" },
    ],
    findings: [
      { property: "exactly once", fault: "worker-kill", replay: expect.stringContaining("--only-faults worker-kill") },
    ],
    locks: [{ name: "lock:*", leaseMs: 1_000 }],
  });

  const check = () => startHarness(["check", `harness-results/${result?.id}`, "--json"], home);
  expect(JSON.parse((await check()).stdout)).toEqual(result);
  const history = join(home, "harness-results", result!.id, "history.ndjson");
  writeFileSync(history, `${readFileSync(history, "utf8").trimEnd().split("\n").slice(0, -10).join("\n")}\n`);
  expect(JSON.parse((await check()).stdout)).toMatchObject({
    status: "unknown",
    statusReason: expect.stringContaining("The history is incomplete"),
    findings: [],
  });
});

test.concurrent("a service that does not reload its Lua script after a Redis restart is reported as never recovering", async ({
  expect,
}) => {
  const faults = ["--faults", "redis-restart(at=200ms, emptied=no)", "--recover-within", "2s"];
  const options = [
    "--request",
    "POST /orders/{id}",
    "--jobs",
    "4",
    "--workers",
    "1",
    "--env",
    "NO_RELOAD=1",
    ...faults,
  ];
  const { result, classes, why } = await runApp(options, ["node", fixture("service.mjs")]);
  expect(classes, why).toEqual(["script not loaded again"]);
  expect(result?.outcomes).toMatchObject([{ did: "returned errors", recoveredAfterMs: null }]);
});
