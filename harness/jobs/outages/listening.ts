// Detects a known bug of some queue libraries: after reconnecting, a worker keeps sending heartbeats but never asks for
// a job.
import { QUEUES } from "../../service/queues/queues.ts";
import { processOf } from "../../service/record/events.ts";
import type { Recorder } from "../../service/record/recorder.ts";

/**
 * A worker counts as stuck after this many heartbeats without asking for a job. Counting heartbeats, unlike a timeout,
 * is not affected by a busy machine.
 */
const MAX_HEARTBEATS_WITHOUT_POLL = 2;

const KNOWN_RECONNECT_BUGS = QUEUES.flatMap(({ name, reconnectDefect }) =>
  reconnectDefect ? { queue: name, ...reconnectDefect } : [],
);

/**
 * Detects workers that reconnect but never ask for a job. Call the returned function with each command that Redis has
 * answered.
 */
export function detectStoppedPolling(
  recorder: Pick<Recorder, "now" | "incarnationOf" | "noteWorker">,
): (worker: number, words: readonly string[]) => void {
  /** The processes that have not asked for a job since they connected. */
  const silent = new Map<string, { connectedNs: number; heartbeats: number }>();
  return (worker, [name = "", first = ""]) => {
    const command = `${name.toUpperCase()} ${first}`;
    for (const { queue, connects, heartbeat, listens } of KNOWN_RECONNECT_BUGS) {
      const id = `${queue} ${processOf({ worker, incarnation: recorder.incarnationOf(worker) })}`;
      const state = silent.get(id);
      if (!state) {
        if (connects.test(command)) silent.set(id, { connectedNs: recorder.now(), heartbeats: 0 });
      } else if (listens.test(command)) {
        if (state.heartbeats >= MAX_HEARTBEATS_WITHOUT_POLL) recorder.noteWorker(worker, "listening", {});
        silent.delete(id);
      } else if (heartbeat.test(command)) {
        state.heartbeats += 1;
        if (state.heartbeats === MAX_HEARTBEATS_WITHOUT_POLL)
          recorder.noteWorker(worker, "not-listening", { queue, connectedNs: state.connectedNs });
      }
    }
  };
}
