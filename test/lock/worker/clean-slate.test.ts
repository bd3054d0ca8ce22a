import { expect, test } from "vitest";
import { watchOpenResources } from "../../../harness/lock/worker/connected-worker.ts";

test("a worker process can be reused if it has no more timers and sockets open than at its start", async () => {
  let open = ["Timeout", "PipeWrap"];
  const isClean = watchOpenResources(() => open);
  open = ["Timeout", "PipeWrap", "PipeWrap", "Immediate"];
  expect(await isClean()).toBe(true);
});

test("a leftover timer prevents the reuse of a worker process, but a socket that is about to close does not", async () => {
  let looks = 0;
  const closing = watchOpenResources(() => (looks++ > 0 && looks < 4 ? ["TCPSocketWrap"] : []));
  expect(await closing()).toBe(true);
  let open: string[] = [];
  const isClean = watchOpenResources(() => open);
  open = ["Timeout"];
  expect(await isClean()).toBe(false);
});
