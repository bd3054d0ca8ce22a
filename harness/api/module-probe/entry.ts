// Loads one module, and reports when loading has ended, even with an error. For the module of a lock, it also reports
// what createLock returns.
import { loadModule } from "../../core/load-module.ts";
import { startMarking } from "../../core/supervisor/process-identity.ts";
import { LATE, withinWait } from "../../core/waiting.ts";
import type { ProbeMessage } from "../module-probe.ts";
import { tryMakingLock } from "./make-lock.ts";

const [path = "", mark = "", waitMs, lockOptions] = process.argv.slice(2);
const say = (message: ProbeMessage) => new Promise((resolve) => process.send?.(message, resolve));

startMarking(mark);
await say("begins");
const module = await withinWait(
  Number(waitMs),
  loadModule(path).catch(() => undefined),
);
await say(module === LATE ? "still waits" : "came back");
if (module && module !== LATE && lockOptions !== undefined) {
  await say(await tryMakingLock(module, path, JSON.parse(lockOptions)));
}
process.exit(0);
