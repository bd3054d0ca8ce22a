// Records when a worker shows the signs of its queue library's known defect: it is connected and alive, and asks for no job.
import { QUEUES } from "../../program/queues.ts";
import { processOf } from "../../program/record/events.ts";
import type { Recorder } from "../../program/record/recorder.ts";

/** Heartbeats are counted instead of seconds, because a busy machine delays them as much as it delays the request for a job. */
const SILENT_HEARTBEATS = 2;

const DEFECTS = QUEUES.flatMap(({ name, reconnectDefect }) =>
  reconnectDefect ? { queue: name, ...reconnectDefect } : [],
);

/** Returns a function that must be given each command to which Redis has replied. */
export function watchListening(
  recorder: Pick<Recorder, "now" | "incarnationOf" | "noteWorker">,
): (worker: number, words: readonly string[]) => void {
  /** The processes that have not asked for a job since they connected. */
  const silent = new Map<string, { connectedNs: number; heartbeats: number }>();
  return (worker, [name = "", first = ""]) => {
    const command = `${name.toUpperCase()} ${first}`;
    for (const { queue, connects, heartbeat, listens } of DEFECTS) {
      const id = `${queue} ${processOf({ worker, incarnation: recorder.incarnationOf(worker) })}`;
      const state = silent.get(id);
      if (!state) {
        if (connects.test(command)) silent.set(id, { connectedNs: recorder.now(), heartbeats: 0 });
      } else if (listens.test(command)) {
        if (state.heartbeats >= SILENT_HEARTBEATS) recorder.noteWorker(worker, "listening", {});
        silent.delete(id);
      } else if (heartbeat.test(command)) {
        state.heartbeats += 1;
        if (state.heartbeats === SILENT_HEARTBEATS)
          recorder.noteWorker(worker, "not-listening", { queue, connectedNs: state.connectedNs });
      }
    }
  };
}
