import { setPriority } from "node:os";
import { Channel, parentProcessPort } from "../../core/channel.ts";
import type { JudgeFunctions, JudgeRequest } from "./judge-process.ts";
import { judgeRecordedCell } from "./judge-stored.ts";

/**
 * The process that judges recorded cells. It has a lower priority than the running cells, because only their times are
 * measured.
 */
const NICENESS = 2;

setPriority(NICENESS);

let last: Promise<unknown> = Promise.resolve();

/** Judges matrix cells sequentially, because judging two concurrently would double the memory use and be no faster. */
function judge(order: JudgeRequest) {
  const judgement = last.then(() => judgeRecordedCell(order));
  last = judgement.catch(() => {});
  return judgement;
}

new Channel<Record<never, never>, JudgeFunctions>(parentProcessPort(), { judge });
process.on("disconnect", () => process.exit());
