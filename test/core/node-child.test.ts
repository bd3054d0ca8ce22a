// @module-tag build

import { getEventListeners, once } from "node:events";
import { expect, test } from "vitest";
import { RpcChannel } from "../../harness/core/channel.ts";
import { startNodeChild } from "../../harness/core/node-child.ts";
import type { ProxyCore } from "../../harness/faults/proxy/proxy-core.ts";

function start(signal: AbortSignal) {
  const { child, port } = startNodeChild("harness/faults/proxy/entry.js", {
    name: "The proxy",
    args: ["1"],
    outputs: ["inherit"],
    signal,
  });
  const channel = new RpcChannel<ProxyCore>(port, {});
  const end = () => Promise.all([once(child, "exit"), child.kill("SIGKILL")]);
  return { ask: () => channel.call("stats", undefined), end };
}

test("after a Node child process ends, calls to it reject with its name, and its abort listener is removed", async () => {
  const { signal } = new AbortController();
  const { ask, end } = start(signal);
  expect(await ask().finally(end)).toBeTypeOf("object");
  await expect(ask()).rejects.toThrow("The proxy ended (SIGKILL)");
  expect(getEventListeners(signal, "abort")).toEqual([]);
});

test.each(["before", "after"])(
  "a call to a Node child process rejects with the abort reason if the signal aborts %s the child starts",
  async (when) => {
    const [controller, reason] = [new AbortController(), new Error("interrupted")];
    if (when === "before") controller.abort(reason);
    const { ask, end } = start(controller.signal);
    const answer = ask();
    controller.abort(reason);
    await expect(answer.finally(end)).rejects.toBe(reason);
  },
);
