// Lists the writes that jobs usually send. If a job cannot be stepped, a timed trial kills a worker after each of them.
import { kindOf, type Request, wordsOf } from "../record/redis-commands.ts";
import { isStatement } from "../record/statements.ts";

export interface JobWrite {
  kind: string;
  /**
   * If a job sends this kind of write several times, the argument words that identify this one, such as the state
   * `render`.
   */
  stage: readonly string[];
  /** The write's name in reports. It omits the argument words, which may be secret. */
  name: string;
  workers: readonly number[];
}

const MAX_SCANNED_CHARACTERS = 1_000;

/**
 * Lists a request's argument words that may name a job state. Words with digits are dropped, because ids and timestamps
 * do not recur.
 */
function listArgumentWords(request: Request): string[] {
  const commands = [request, ...(isStatement(request) ? request.parts : [])].flatMap((one) => one.commands);
  const words = commands.flatMap(({ values }) => wordsOf(values.join(" ").slice(0, MAX_SCANNED_CHARACTERS)));
  return [...new Set(words.filter((word) => /^\D+$/.test(word)))];
}

export const matchesWrite = (request: Request, { kind, stage }: JobWrite): boolean =>
  kindOf(request) === kind &&
  request.value !== "null" &&
  stage.every((word) => listArgumentWords(request).includes(word));

const listSenders = (writes: readonly Request[]): number[] => [...new Set(writes.map(({ worker }) => worker))];

/** The writes that were sent for at least half of the baseline's jobs, in order of their first use. */
export function findJobWrites(writes: readonly Request[], jobs: number): JobWrite[] {
  const isUsual = ({ length }: readonly unknown[]) => jobs > 0 && length > 1 && 2 * length >= jobs;
  return [...Map.groupBy(writes, kindOf)].flatMap(([kind, same]) => {
    if (!isUsual(same)) return [];
    const uses = [...Map.groupBy(same.flatMap(listArgumentWords), String)];
    const states = uses.flatMap(([word, all]) => (isUsual(all) && all.length < same.length ? word : []));
    const stageOf = (write: Request) => states.filter((word) => listArgumentWords(write).includes(word)).join();
    const stages = [...Map.groupBy(same, stageOf)].filter(([, all]) => isUsual(all));
    if (stages.length <= 1) return { kind, workers: listSenders(same), stage: [], name: kind };
    return stages.map(([text, all], index) => ({
      kind,
      workers: listSenders(all),
      stage: text.split(",").filter(Boolean),
      name: `${kind} (stage ${index + 1})`,
    }));
  });
}
