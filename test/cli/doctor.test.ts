import { expect, test } from "vitest";
import { examineNoise, examinePorts, examineTimers } from "../../harness/cli/commands/doctor.ts";

test("harness doctor runs a check of the local ports", async () => {
  expect((await examinePorts()).topic).toBe("ports");
});

test("harness doctor lists what is unavailable if 127.0.0.1 is the only loopback address", async () => {
  const alone = (host: string) =>
    host === "127.0.0.1" ? Promise.resolve() : Promise.reject(new Error("EADDRNOTAVAIL"));
  expect(await examinePorts(alone)).toMatchObject({
    state: "mind",
    text: expect.stringMatching(/EADDRNOTAVAIL.*separate ports.*redis-failover, are unavailable/),
  });
});

test("harness doctor reports timer precision and machine noise as measurements, never as missing requirements", async () => {
  const timers = await examineTimers(5);
  expect(timers.facts?.p99Ms).toBeGreaterThanOrEqual(timers.facts?.p50Ms as number);
  expect(timers.state).not.toBe("missing");
  expect(examineNoise(5).state).not.toBe("missing");
});
