import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

/** It is fetched only once, because each new context stays on the heap for a while. */
let collect: (() => void) | undefined;

/** Runs a full garbage collection, in a process that was started without `--expose-gc`. */
export function collectGarbage(): void {
  setFlagsFromString("--expose-gc");
  collect ??= runInNewContext("gc") as () => void;
  collect();
}

/** Keeps V8's young generation at its size. Otherwise it grows by tens of megabytes, to make collections rarer. */
export const SMALL_HEAP_FLAG = "--semi-space-growth-factor=1";

/** Turns `SMALL_HEAP_FLAG` on or off. A process whose latency is measured must run with V8's default. */
export function keepHeapSmall(isOn: boolean): void {
  setFlagsFromString(isOn ? SMALL_HEAP_FLAG : "--semi-space-growth-factor=2");
}
