import { prepareThread } from "../../simulation/replace-globals.ts";
import type { ExplorerListener } from "./explorer.ts";

// The clock and the exit of this process, before they are replaced.
const trueNowMs = performance.now.bind(performance);
const trueExit = process.exit.bind(process);
await prepareThread();
limitErrorOutput();

const { Channel, parentProcessPort } = await import("../../core/channel.ts");
const { Explorer } = await import("./explorer.ts");
const explorer = new Explorer(trueNowMs, {
  progress: (progress) => channel.notify("progress", progress),
  found: (defect) => channel.notify("found", defect),
});
const channel = new Channel<ExplorerListener, typeof explorer>(parentProcessPort(), explorer);
process.on("disconnect", () => trueExit());

/** A lock that logs its errors would repeat them in hundreds of schedules. Only the first messages are shown. */
function limitErrorOutput(): void {
  const write = process.stderr.write.bind(process.stderr);
  let left = 3;
  process.stderr.write = (text: string | Uint8Array, ...rest: unknown[]) => {
    if (left > 0) write(text);
    if (left === 0) write("Further error output of the lock is not shown.\n");
    left -= 1;
    const done = rest.at(-1);
    if (typeof done === "function") process.nextTick(done);
    return true;
  };
}
