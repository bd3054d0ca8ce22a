import { prepareThread } from "../../simulation/replace-globals.ts";

// The exit of this process, before it is replaced.
const trueExit = process.exit.bind(process);
await prepareThread();
limitErrorOutput();

const { Channel, parentProcessPort } = await import("../../core/channel.ts");
const { ScheduleRunner } = await import("./runner.ts");
new Channel(parentProcessPort(), new ScheduleRunner());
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
