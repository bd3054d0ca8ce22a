import { setPriority } from "node:os";
import { parentProcessRpcPort, RpcChannel } from "../../core/channel.ts";
import type { HistoryCheckerRpc, HistoryCheckRequest } from "./judge-process.ts";
import { judgeRecordedMatrixCell } from "./judge-stored.ts";

/**
 * The nice value of this process, which checks finished tests. It yields the CPU to the running tests, because only
 * they are sensitive to timing.
 */
const NICENESS = 2;

setPriority(NICENESS);

let last: Promise<unknown> = Promise.resolve();

/**
 * Checks finished tests one at a time, because checking two concurrently would double the memory use and be no faster.
 */
function judge(order: HistoryCheckRequest) {
  const judgement = last.then(() => judgeRecordedMatrixCell(order));
  last = judgement.catch(() => {});
  return judgement;
}

new RpcChannel<Record<never, never>, HistoryCheckerRpc>(parentProcessRpcPort(), { judge });
process.on("disconnect", () => process.exit());
