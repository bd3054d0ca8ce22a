// Distinguishes a known bug in a queue library from a bug in the user's program. This affects only the message, not the
// verdict.
import { joinWithAnd } from "../../core/words.ts";
import { QUEUES } from "../../service/queues/queues.ts";
import { listEffects, processOf, type WorkerEvent } from "../../service/record/events.ts";
import type { Failure } from "../judge/record.ts";
import type { RunRecord } from "../record/read-record.ts";
import type { IndexedRound } from "../record/read-round.ts";
import type { JobDiagnosis } from "./diagnosis.ts";

/** Recognises a known library defect, but only if every stuck worker shows its signs and no request was rejected. */
export function findLibraryDefect({ kind, trial, units }: Failure, { trials }: RunRecord): JobDiagnosis | undefined {
  if (kind !== "stuck process" || units.some(({ accepted }) => accepted === false)) return undefined;
  const round = trials[trial.id]!.events;
  const signs = listWorkersNotPolling(round);
  const queue = QUEUES.find(({ name }) => name === signs[0]?.detail.queue);
  if (!queue?.reconnectDefect) return undefined;

  const affected = signs.map(({ worker }) => worker).sort((a, b) => a - b);
  const silent = trial.healing?.attempts[0]?.probe?.silentWorkers ?? [];
  // If no particular worker was found to be inactive, treat every worker that has done jobs as stuck.
  const stuck = silent.length > 0 ? silent : listEffects(round.events).flatMap(({ worker }) => worker || []);
  if (!stuck.every((worker) => affected.includes(worker))) return undefined;

  const names = joinWithAnd(affected.map(round.nameWorker));
  return {
    class: "library defect",
    message: `This is a known defect in ${queue.name}, not in your code: ${names} reconnected and sent heartbeats, but never asked for a job. ${queue.reconnectDefect.advice}`,
    evidence: signs.map((sign) => ({ ...sign, note: "sends heartbeats, but never asks for a job" })),
  };
}

/** Lists the workers that reconnected after a fault, but had still not asked for a job at the recovery deadline. */
function listWorkersNotPolling({ faults, marks, workerEvents, endOf }: IndexedRound): WorkerEvent<"not-listening">[] {
  const overNs = marks("attempt")[0]?.atNs ?? 0;
  return workerEvents("not-listening").filter((sign) => {
    const process = processOf(sign);
    const ends = [endOf(process), ...workerEvents("listening").filter((event) => processOf(event) === process)];
    const hasEnded = ends.some((end) => end && end.atNs > sign.atNs && end.atNs < overNs);
    return sign.atNs < overNs && !hasEnded && faults.some(({ startNs }) => startNs < sign.detail.connectedNs);
  });
}
