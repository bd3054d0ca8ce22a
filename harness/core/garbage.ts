import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

/** Runs a full garbage collection, in a process that was started without `--expose-gc`. */
export function collectGarbage(): void {
  setFlagsFromString("--expose-gc");
  runInNewContext("gc()");
}

/** Keeps V8's young generation at its size. Otherwise it grows by tens of megabytes, to make collections rarer. */
export const SMALL_HEAP_FLAG = "--semi-space-growth-factor=1";

/** Turns `SMALL_HEAP_FLAG` on or off. A process whose latency is measured must run with V8's default. */
export function keepHeapSmall(isOn: boolean): void {
  setFlagsFromString(isOn ? SMALL_HEAP_FLAG : "--semi-space-growth-factor=2");
}
