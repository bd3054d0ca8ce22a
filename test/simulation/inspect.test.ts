// @module-tag long
// @module-tag build

import { join, resolve } from "node:path";
import { pathToFileURL } from "node:url";
import { execa } from "execa";
import { expect, onTestFinished, test } from "vitest";
import { startHarness, until } from "../support/run-harness.ts";
import { IOREDIS, project, simulationOf, usersServer } from "../support/simulations/project.ts";

const files = {
  "app.ts": `${IOREDIS}
interface Order {
  id: number;
}
for (const order of [{ id: 1 }, { id: 2 }, { id: 3 }] as Order[]) {
  await redis.incr(\`charged:\${order.id}\`);
}
const orders: number = 3;
redis.disconnect();`,
  "app.sim.mjs": `${IOREDIS}\n${simulationOf(`sim.spawn("./app.ts");
await sim.run("5s");
assert.equal(await redis.get("charged:2"), "1");`)}`,
  "stored.json": JSON.stringify({
    schema: "harness.simulation-counterexample/1",
    simulation: "./app.sim.mjs",
    property: "any",
    seed: 1,
    faults: [{ name: "reset-after-apply", at: { process: "app-1", command: "INCR charged:*", nth: 2 } }],
  }),
};

async function debug(cwd, flag, plan) {
  const harness = startHarness(["replay", "stored.json", flag, "--inspect-port", "0", "--json"], cwd);
  onTestFinished(() => harness.kill());
  let said = "";
  harness.stderr.on("data", (bytes) => (said += bytes));
  await until(() => said.includes("Attach") || harness.nodeChildProcess.exitCode !== null);
  expect(said).toContain("Waiting for a debugger at ws://127.0.0.1:");
  const url = /ws:\S+(?=\. )/.exec(said)[0];
  const client = resolve("test/fixtures/simulation/debug-client.mjs");
  const { stdout } = await execa(process.execPath, [
    "--experimental-websocket",
    client,
    JSON.stringify({ url, ...plan }),
  ]);
  const ended = await harness;
  expect(JSON.parse(ended.stdout)).toMatchObject({ status: "failed", counterexample: { place: "app.sim.mjs:8" } });
  return stdout.split("\n").map((line) => JSON.parse(line));
}

test("replay --inspect can stay at a breakpoint for longer than the hang timeout and then continue", async () => {
  const cwd = project(files);
  const breakpoints = [{ url: pathToFileURL(join(cwd, "app.ts")).href, lineNumber: 9 }];
  const stops = await debug(cwd, "--inspect", { breakpoints, expression: "orders", staysMs: 35_000 });
  expect(stops).toEqual([{ place: "app.ts:10", value: 3 }]);
});

test("replay --break pauses the debugger at exactly the call that the fault hits", async () => {
  expect(await debug(project(files), "--break", { expression: "order.id" })).toEqual([{ place: "app.ts:7", value: 2 }]);
});

test("replay --inspect rejects a port that is in use and incompatible flags", async () => {
  const cwd = project(files);
  const { port } = await usersServer();
  for (const [args, message] of [
    [["--inspect", "--inspect-port", `${port}`], `port ${port} is not free`],
    [["--inspect", "--real"], "Remove --real"],
    [["--inspect-port", "0"], "needs --inspect"],
  ]) {
    const { exitCode, stderr } = await startHarness(["replay", "stored.json", ...args], cwd);
    expect({ exitCode, stderr }).toEqual({ exitCode: 64, stderr: expect.stringContaining(message) });
  }
});
