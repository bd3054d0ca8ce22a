import { tmpdir } from "node:os";
import { RpcChannel } from "../core/channel.ts";
import { startNodeChild } from "../core/node-child.ts";
import { envWithoutTls } from "../core/platform.ts";
import type { Host, HostEvents } from "./host.ts";
import { type Owned, removeOwned } from "./owner.ts";

/**
 * The process that has the proxies and servers of this one. In the test's own process, fake timers would stop the
 * proxy, a synchronous call would block it, and nobody would clean up after `kill -9`.
 */
export type HostProcess = Pick<RpcChannel<Host, HostEvents>, "call">;

let current: HostProcess | undefined;
const warnedOf = new Set<string>();

export function hostProcess(): HostProcess {
  current ??= startHostProcess();
  return current;
}

function startHostProcess(): HostProcess {
  // A session of its own keeps it from a signal to the test's process group.
  const { child, port } = startNodeChild("harness/test-redis/entry.js", {
    name: "The process that runs testRedis",
    detached: true,
    windowsHide: true,
    cwd: tmpdir(),
    env: { ...envWithoutTls(), NODE_OPTIONS: "" },
    outputs: ["inherit"],
  });
  let owned: Owned = { pids: [], folders: [] };
  let pendingCalls = 0;
  const forget = () => {
    if (current === host) current = undefined;
  };
  const channel = new RpcChannel<Host, HostEvents>(port, {
    warning(topic, text) {
      if (!warnedOf.has(topic)) process.emitWarning(text, "HoldfastWarning");
      warnedOf.add(topic);
    },
    owns(now) {
      owned = now;
    },
    idle() {
      if (pendingCalls > 0 || !child.connected) return;
      forget();
      child.disconnect();
    },
  });
  port.onClose(forget);
  // A host that is killed cannot clean up.
  child.on("exit", (_, signal) => signal && removeOwned(owned));
  /** Only a call that waits for its answer keeps the test's process alive. */
  const countCalls = (change: number) => {
    pendingCalls += change;
    for (const handle of [child, child.channel]) handle?.[pendingCalls > 0 ? "ref" : "unref"]();
  };
  const host: HostProcess = {
    call(name, ...args) {
      countCalls(1);
      return channel.call(name, ...args).finally(() => countCalls(-1));
    },
  };
  return host;
}
