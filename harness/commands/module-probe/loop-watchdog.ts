// Ends the probe if the user's module computes for too long without loading another source file. A large import can
// take any amount of CPU time, but it keeps reading new files. The watchdog is a thread, because an infinite loop
// blocks every timer of the main thread.
import fs from "node:fs";
import Module, { syncBuiltinESMExports } from "node:module";
import { Worker } from "node:worker_threads";

/** This signal ends a process without a core dump, and ordinary programs do not handle it. */
export const LOOP_SIGNAL = "SIGVTALRM";
const SOURCE_FILE = /\.[cm]?[jt]sx?$/;
const CHECK_EVERY_MS = 200;

const WATCHDOG = `
const { fileCount, limitUs } = require("node:worker_threads").workerData;
let [seenFiles, atLastFile] = [0, process.cpuUsage()];
setInterval(() => {
  const files = Atomics.load(fileCount, 0);
  if (files > seenFiles) [seenFiles, atLastFile] = [files, process.cpuUsage()];
  const { user, system } = process.cpuUsage(atLastFile);
  if (user + system > limitUs) process.kill(process.pid, "${LOOP_SIGNAL}");
}, ${CHECK_EVERY_MS});`;

/** Sends `LOOP_SIGNAL` to this process once it has used `limitS` of CPU time since it last read a new source file. */
export function startLoopWatchdog(limitS: number): void {
  const fileCount = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));
  const files = new Set<string>();
  const countFiles = <Read extends (...args: never[]) => unknown>(read: Read): Read =>
    new Proxy(read, {
      apply(target, self, args) {
        const path = String(args[0]);
        if (SOURCE_FILE.test(path)) Atomics.store(fileCount, 0, files.add(path).size);
        return Reflect.apply(target, self, args);
      },
    });
  fs.readFileSync = countFiles(fs.readFileSync);
  fs.promises.readFile = countFiles(fs.promises.readFile);
  // Node reads an imported CommonJS file through its own reference to readFileSync.
  Reflect.set(Module.prototype, "load", countFiles(Reflect.get(Module.prototype, "load")));
  syncBuiltinESMExports();
  new Worker(WATCHDOG, { eval: true, env: {}, execArgv: [], workerData: { fileCount, limitUs: limitS * 1e6 } }).unref();
}
