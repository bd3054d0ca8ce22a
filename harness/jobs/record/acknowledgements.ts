// Counts the jobs that Bull or BullMQ workers have completed. A worker that logs a job after its acknowledgement, as in
// a `completed` listener, can lose that line without losing the job.
import { isScript } from "../../redis/commands.ts";

export class Acknowledgements<Sender> {
  /** For each queue, who completed each job. */
  private readonly queues = new Map<string, Map<string, Sender>>();

  /** Notes a command that Redis has executed, if it completes a job. The script's first argument is the job's id. */
  note(words: readonly string[], sender: Sender): void {
    const [name = "", , keyCount] = words;
    if (!isScript(name.toUpperCase()) || !words.includes("returnvalue")) return;
    const queue = words.find((word) => word.endsWith(":completed"));
    if (queue) this.queues.getOrInsertComputed(queue, () => new Map()).set(words[3 + Number(keyCount)] ?? "", sender);
  }

  listSenders(): Sender[] {
    return [...new Set([...this.queues.values()].flatMap((jobs) => [...jobs.values()]))];
  }

  /** Counts in the queue with the fewest completed jobs, because it is unknown which queue's jobs print the line. */
  count(isCounted: (sender: Sender) => boolean = () => true): number {
    const counts = [...this.queues.values()].map((jobs) => [...jobs.values()].filter(isCounted).length);
    return counts.length > 0 ? Math.min(...counts) : 0;
  }
}
