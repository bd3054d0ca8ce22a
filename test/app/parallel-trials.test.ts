// @module-tag long
// @module-tag build

// Tests which programs may have their fault trials run in parallel. test/app/side-by-side.test.ts tests the
// scheduling.
import { once } from "node:events";
import net from "node:net";
import { join } from "node:path";
import { describe, test } from "vitest";
import { freePort } from "../../harness/core/ports.ts";
import { readStoredHistory } from "../../harness/history/read.ts";
import { enqueue, fixture, home, runApp, sent } from "../support/run-app.ts";

async function run(uses: string, place: string | number = "", ...more: string[]) {
  const work = [...sent, "--start", `${enqueue} 10`, "--workers", "1", "--guarantee", "at-most-once"];
  const options = [
    ...(/server|socket/.test(uses) ? ["--allow-port", String(place)] : []),
    "--only-faults",
    "redis-restart,reset-handshake",
    "--env",
    `USES=${uses}`,
    "--env",
    `PLACE=${place}`,
  ];
  const { result, exitCode, why } = await runApp([...work, ...options, ...more], ["node", fixture("shares.mjs")]);
  if (exitCode !== 0) throw new Error(why);
  const [, first, second] = (await readStoredHistory(join(home, "harness-results", result.id))).armRounds;
  return { reason: result.faultsReason, overlap: second.events[0].atNs < first.events.at(-1).atNs };
}

describe.runIf(process.platform === "linux").concurrent("the fault trials of harness app", () => {
  test("run in parallel if the worker uses only Redis", async ({ expect }) => {
    expect(await run("nothing")).toEqual({
      overlap: true,
      reason: expect.stringContaining("2 trials run in parallel"),
    });
  });

  test("never run the user's --check command twice at the same time, even if they run in parallel", async ({
    expect,
  }) => {
    const check = "mkdir checking && sleep 15 && rmdir checking";
    expect(await run("nothing", "", "--check", check)).toMatchObject({ overlap: true });
  });

  test.for([
    ["an open file", /writes or locks .*an open file/],
    ["a file for a moment", /the program writes/],
    ["a fixed port", /listens at port \d+/],
    ["a server", /connects to port \d+/],
    ["a Unix socket", /uses the socket .*a Unix socket/],
    ["a lock folder", /all trials will run again, one at a time/],
  ])("run sequentially and pass if the worker uses %s", async ([uses, reason], { expect, onTestFinished }) => {
    const port = /port|server/.test(uses) ? await freePort() : undefined;
    const path = join(home, uses);
    if (/server|socket/.test(uses)) {
      const server = net.createServer((socket) => socket.on("error", () => {}));
      await once(server.listen(port ? { port, host: "127.0.0.1" } : { path }), "listening");
      onTestFinished(() => void server.close());
    }
    expect(await run(uses, port ?? path)).toEqual({ overlap: false, reason: expect.stringMatching(reason) });
  });
});
