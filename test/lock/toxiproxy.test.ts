// @module-tag long
// @module-tag build

import { readdirSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { type ProxyServer, runProxyServer } from "../../harness/faults/toxiproxy-api/run-proxy-server.ts";
import { armOf, folderForTest, ROUNDS_ONLY, runLock, startHarness } from "../support/run-harness.ts";

let server: ProxyServer;
beforeAll(async () => {
  server = await runProxyServer({ port: 0, seed: 1 });
});
afterAll(() => server.close());

const proxiesLeft = async () => Object.keys((await (await fetch(`${server.url}/proxies`)).json()) as object);

describe("harness lock --toxiproxy", () => {
  test("injects supported faults through the Toxiproxy server, and removes its proxies afterwards", async () => {
    const faults = "latency(base=5ms), refuse(at=0.7s, for=0.3s), black-hole(target=node:1, at=1.2s, for=0.2s)";
    const load = [
      "--duration",
      "2s",
      "--rounds",
      "1",
      "--rate",
      "600",
      "--job-time",
      "constant(20ms)",
      "--ack",
      "after",
    ];
    const { result } = await runLock(["--toxiproxy", server.url, ...load, ROUNDS_ONLY, "--faults", faults]);
    expect(result.faults.flatMap(({ error }) => error ?? [])).toEqual([]);
    expect(result.faults.filter(({ arm }) => arm === "set-nx").map(({ name }) => name)).toEqual([
      "latency",
      "refuse",
      "black-hole",
    ]);
    const { jobs, acquire } = armOf(result, "set-nx");
    expect(acquire.p50Ms).toBeGreaterThan(5);
    expect(jobs.lost).toBe(0);
    expect(await proxiesLeft()).toEqual([]);
  });

  test.each([
    ["article", /cannot inject latency: it supports only uniform jitter/],
    ["error-reply(command=SET, error=READONLY)", /cannot inject error-reply: it does not parse Redis commands/],
    ["partition(a=client:1, b=node:1)", /Toxiproxy/],
    ["redis-pause(on=command(SET), for=100ms)", /cannot trigger redis-pause/],
  ])("rejects the unsupported fault %s with exit code 64", async (faults, reason) => {
    const args = ["lock", "--toxiproxy", server.url, ROUNDS_ONLY, "--faults", faults];
    const { exitCode, stderr } = await startHarness(args, folderForTest());
    expect({ exitCode, stderr }).toEqual({ exitCode: 64, stderr: expect.stringMatching(reason) });
  });

  test("exits with 69 and stores nothing if the Toxiproxy server is unreachable", async () => {
    const args = ["lock", "--toxiproxy", "http://127.0.0.1:9", ROUNDS_ONLY, "--faults", "latency(base=1ms)"];
    const cwd = folderForTest();
    const { exitCode, stdout, stderr } = await startHarness(args, cwd);
    expect({ exitCode, stderr }).toEqual({ exitCode: 69, stderr: expect.stringMatching(/No Toxiproxy answers at/) });
    // A run that never started prints no report and leaves no files.
    expect(stdout).toBe("");
    expect(readdirSync(join(cwd, "harness-results"))).toEqual([".gitignore"]);
  });
});
