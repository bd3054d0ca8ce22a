import { prepareThread } from "../replace-globals.ts";
import type { ExplorerListener } from "./explorer.ts";

// The clock and the exit of this process, before they are replaced.
const trueNowMs = performance.now.bind(performance);
const trueExit = process.exit.bind(process);
await prepareThread();

const { Channel, parentProcessPort } = await import("../../core/channel.ts");
const { Explorer } = await import("./explorer.ts");
const explorer = new Explorer(trueNowMs, {
  progress: (progress) => channel.notify("progress", progress),
  found: (defect) => channel.notify("found", defect),
});
const channel = new Channel<ExplorerListener, typeof explorer>(parentProcessPort(), explorer);
process.on("disconnect", () => trueExit());
