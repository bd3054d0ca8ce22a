import { readlinkSync } from "node:fs";
import { basename } from "node:path";
import { parentPort, workerData } from "node:worker_threads";
import { RpcChannel, workerThreadRpcPort } from "../../core/channel.ts";
import { tryOr } from "../../core/try-or.ts";
import { setChildPidCell } from "../adapter/process-adapter.ts";
import { HEARTBEAT } from "../world/heartbeat.ts";
import { ReplicaWorker } from "./replica-worker.ts";

const heartbeat: Int32Array = workerData;
// Keep more stack frames, so that the user's own line still appears below a library's frames.
Error.stackTraceLimit = 30;
// Node's own Web Storage would be shared by all replicas and schedules. Without it, an application gets the advice to
// use a browser.
for (const name of ["localStorage", "sessionStorage"]) Reflect.deleteProperty(globalThis, name);
let clockReads = 0;
const trueNow = Date.now;
Date.now = () => {
  clockReads++;
  return trueNow();
};
heartbeat[HEARTBEAT.threadId] = threadId();
setChildPidCell(heartbeat, HEARTBEAT.childPid);

/** Returns this thread's operating system id, or 0 if it is unknown. */
function threadId(): number {
  return tryOr(() => Number(basename(readlinkSync("/proc/thread-self"))), 0);
}

new RpcChannel(workerThreadRpcPort(parentPort!), new ReplicaWorker(heartbeat, () => clockReads, true));
