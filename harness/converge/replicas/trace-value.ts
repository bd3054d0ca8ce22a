// Follows a written value through a counterexample's messages, to tell at which hop it got stuck.
import type { ConvergeFailure } from "../../results/converge-schema.ts";
import { listWrittenValues } from "./copy.ts";
import type { RequestLine } from "./fold-requests.ts";

/**
 * Finds a value that the only writer shows and that `reader` has never shown. With several writers, a server may drop a value on purpose.
 * Returns undefined if the messages prove nothing, for example because they are binary or encrypted.
 */
export function findUndeliveredValue(
  lines: readonly RequestLine[],
  views: ReadonlyMap<number, readonly unknown[]>,
  reader: number,
): ConvergeFailure["undelivered"] {
  const actions = lines.filter(({ step }) => step.kind === "operation");
  const [writer, ...otherWriters] = new Set(actions.map(({ step }) => step.region));
  const messages = lines.filter(({ step }) => step.received);
  if (writer === undefined || otherWriters.length > 0 || messages.some(({ values }) => !values)) return undefined;
  const seen = listWrittenValues(views.get(reader));
  const value = listWrittenValues(views.get(writer)?.at(-1)).find((each) => !seen.includes(each));
  const action = actions.find(({ step }) => step.text.includes(`"${value}"`));
  const carriers = messages.filter(({ values }) => values!.includes(value!));
  // A text that was sent before the action wrote it is something else, such as a protocol version.
  if (!value || !action || lines.indexOf(carriers[0]!) < lines.indexOf(action)) return undefined;
  const reached = (region: number): boolean =>
    carriers.some(({ step }) => step.kind !== "lose" && step.received!.to === region);
  return { value, writer, reader, stuckAt: reached(reader) ? "reader" : reached(0) ? "server" : "writer" };
}
