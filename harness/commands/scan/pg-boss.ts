// Finds the job that a project sends to its pg-boss worker.
import { Constants, isFullyKnown } from "./constants.ts";
import { JAVASCRIPT, type Package, type SourceFile } from "./project.ts";
import { nameOf } from "./syntax.ts";

export interface PgBossJob {
  queue: string;
  data: object;
  options: unknown;
}

/** Matches an instance whose options a producer would have to repeat. */
const HAS_OWN_SETTINGS = /new PgBoss\(.*\b(schema|retry\w+|expireIn\w+)\b/s;

/**
 * The first job that is sent to a queue of this worker. Undefined if there is none, or if its options cannot be read.
 */
export function findPgBossJob(worker: SourceFile, { sources }: Package): PgBossJob | undefined {
  const files = sources.filter(({ name, text, isTest }) => !isTest && JAVASCRIPT.test(name) && /boss/i.test(text));
  if (files.some(({ text }) => HAS_OWN_SETTINGS.test(text))) return undefined;
  const constants = new Constants();
  const listArguments = ({ path, text }: SourceFile, method: string): unknown[][] =>
    (text.includes(`.${method}`) ? constants.parse(path).nodes : [])
      .filter(([{ callee }]) => callee && nameOf(callee) === method)
      .map(([call]) => constants.evaluateArguments(call.arguments, { file: path }));
  const served = [...listArguments(worker, "work"), ...listArguments(worker, "fetch")].map(([queue]) => queue);
  const sent = files
    .flatMap((file) => listArguments(file, "send"))
    .find(([queue]) => typeof queue === "string" && served.includes(queue));
  const [queue, data, options] = sent ?? [];
  if (!sent || !data || typeof data !== "object" || (sent.length > 2 && !isFullyKnown(options))) return undefined;
  return { queue: String(queue), data, options };
}
