// Loads one module, and reports when loading has ended, even with an error. For the module of a lock, it also reports
// what the module declares, and what createLock returns.
import { setImmediate } from "node:timers/promises";
import { type ConfiguredModule, isBridged } from "../../contracts/module-ref.ts";
import { messageOf } from "../../core/errors.ts";
import { loadModule } from "../../core/load-module.ts";
import { startMarking } from "../../core/supervisor/process-identity.ts";
import { LATE, withinWait } from "../../core/waiting.ts";
import { adaptByCall, callIn } from "../../lock/call/call.ts";
import { watchOwnAddresses } from "../../lock/call/own-address.ts";
import { redirectLock } from "../../lock/call/redirect-real.ts";
import type { ProbeMessage } from "../module-probe.ts";
import { describeLock } from "./describe-lock.ts";
import { tryMakingLock } from "./make-lock.ts";
import { startStubRedis } from "./stub-redis.ts";

const [path = "", mark = "", waitMs, files, lockOptions] = process.argv.slice(2);
const options: ConfiguredModule["options"] = lockOptions === undefined ? undefined : JSON.parse(lockOptions);
const call = options && callIn(options);
const say = (message: ProbeMessage) => new Promise((resolve) => process.send?.(message, resolve));

startMarking(mark);
if (options && isBridged({ path, options })) {
  await say(await (await import("./try-bridge.ts")).tryBridge({ path, options }, Number(waitMs)));
  process.exit(0);
}
const given: { host: string; port: number }[] = [];
if (options) {
  redirectLock({
    to: { host: "127.0.0.1", port: await startStubRedis() },
    given,
    isAdapter: call === undefined,
    sharesProcess: false,
    onOwnAddress: watchOwnAddresses(path, (flaw) => void say({ flaw })),
  });
}
if (files === "memory") (await import("./files-in-memory.ts")).keepFilesInMemory();
await say("begins");
const module = await withinWait(
  Number(waitMs),
  loadModule(path).catch(async (error: unknown) => {
    if (options) await say({ description: { refusal: `--lock: ${messageOf(error)}` } });
  }),
);
await say(module === LATE ? "still waits" : "came back");
if (module && module !== LATE && options) {
  const description = describeLock(module, path, call);
  await say({ description });
  if (description.refusal === undefined) {
    const adapter = call === undefined ? module : adaptByCall(module, call, path);
    await say(await tryMakingLock(adapter, path, options, (address) => given.push(address)));
    // Clients connect a moment after they are made.
    await setImmediate();
  }
}
process.exit(0);
