// The process in which the schedules of a lock search run.
import { serve } from "../../simulation/process/serve.ts";
import { interceptListeners } from "../leaks/listeners.ts";

interceptListeners();
await serve({ watches: "call" }, async () => {
  limitErrorOutput();
  return new (await import("./runner.ts")).ScheduleRunner();
});

/** The warning that ioredis prints if a client has no error listener. The search causes such errors on purpose. */
const OF_BROKEN_CONNECTION = "[ioredis] Unhandled error event:";

/**
 * A lock that logs its errors would repeat them in hundreds of schedules. Only the first messages are shown, without
 * their stacks.
 */
function limitErrorOutput(): void {
  const write = process.stderr.write.bind(process.stderr);
  let left = 3;
  process.stderr.write = (text: string | Uint8Array, ...rest: unknown[]) => {
    if (!String(text).startsWith(OF_BROKEN_CONNECTION)) {
      if (left > 0) write(typeof text === "string" ? text.replace(/\n +at .*/s, "\n") : text);
      if (left === 0) write("Further error output from the lock is not shown.\n");
      left -= 1;
    }
    const done = rest.at(-1);
    if (typeof done === "function") process.nextTick(done);
    return true;
  };
}
