import { PassThrough } from "node:stream";
import { expect, test } from "vitest";
import { readFaultTriggers } from "../../../harness/lock/run/worker-process.ts";

const line = (faultId: string, stopsHere: boolean) =>
  `${JSON.stringify({ faultId, event: "grant", atNs: 1, stopsHere })}\n`;
const turn = () => new Promise((resolve) => setImmediate(resolve));

test("when a worker pauses itself for a fault, the orchestrator is notified only once the process has stopped", async () => {
  const stream = new PassThrough();
  const seen: string[] = [];
  let stopped = () => {};
  const untilStopped = () =>
    new Promise<void>((resolve) => {
      stopped = resolve;
    });
  readFaultTriggers(stream, { untilStopped, onTrigger: ({ faultId }) => void seen.push(faultId) });
  stream.write(line("stops", true) + line("goes on", false));
  await turn();
  expect(seen).toEqual(["goes on"]);
  stopped();
  await turn();
  expect(seen).toEqual(["goes on", "stops"]);
});

test("a worker's event triggers its fault even if the worker has exited, or the message arrives in chunks", async () => {
  const stream = new PassThrough();
  const seen: string[] = [];
  const untilStopped = () => Promise.reject(new Error("process 7 is gone"));
  readFaultTriggers(stream, { untilStopped, onTrigger: ({ faultId }) => void seen.push(faultId) });
  const text = line("gone", true);
  stream.write(text.slice(0, 12));
  await turn();
  expect(seen).toEqual([]);
  stream.write(text.slice(12));
  await turn();
  await turn();
  expect(seen).toEqual(["gone"]);
});
