// Traces a lost or resurrected value through a counterexample: when it was written or removed, whether it was sent,
// which reply lacked it, and what replaced it. It reports only what messages and views show, so it draws no conclusion
// from encoded messages.
import type { HarmedValue } from "../../results/converge-schema.ts";
import { findStampOf, mayHideValues } from "./abridge-message.ts";
import type { RequestLine } from "./fold-requests.ts";

export interface TracedLine extends RequestLine {
  /** The parsed body of the step's message. */
  data?: unknown;
  /** The written values that entered and left the replica's view in this step. */
  gained?: readonly string[];
  lost?: readonly string[];
  /** The written values in a request that failed because its device was offline. */
  unsentValues?: readonly string[];
}

/**
 * A value that appears in one replica's view (`shownBy`) but not in another's (`lackedBy`). An undefined index means
 * the expected view.
 */
export interface ValueDifference {
  value: string;
  shownBy: number | undefined;
  lackedBy: number | undefined;
}

export interface ValueTrace {
  harm: HarmedValue;
  /** The timeline lines that show what happened to the value, each with an optional annotation. */
  evidence: [line: TracedLine | undefined, note?: string][];
}

const SERVER = 0;
/** The texts of the statuses 409 and 412. The same request would only be refused again. */
const CONFLICTS: readonly (string | undefined)[] = ["Conflict", "Precondition Failed"];

/**
 * What can happen to a written value, in order of priority for the report. "not forwarded" is last, because a server
 * may deliberately drop a conflict's loser.
 */
const FATES: readonly HarmedValue["fate"][] = [
  "unsent",
  "upload lost",
  "conflict",
  "overwritten",
  "resurrected",
  "tie",
  "reverted",
  "ignored",
  "removal missed",
  "not forwarded",
];

export function traceHarmedValue(
  lines: readonly TracedLine[],
  differences: readonly ValueDifference[],
  hasServer: boolean,
): ValueTrace | undefined {
  if (lines.some(({ step, values }) => step.received && !values)) return undefined;
  const traces = differences.flatMap((difference) => {
    const removal = lines.findLast((line) => isAction(line) && line.lost?.includes(difference.value));
    // Skip a value that an action overwrote instead of deleting, because the new value is traced separately.
    if (removal) return removal.gained?.length ? [] : (traceRemoval(lines, difference, removal) ?? []);
    return traceTie(lines, difference, differences) ?? traceWrite(lines, difference, hasServer) ?? [];
  });
  return traces.sort((a, b) => FATES.indexOf(a.harm.fate) - FATES.indexOf(b.harm.fate))[0];
}

const isAction = ({ step }: TracedLine): boolean => step.kind === "operation";
const isFrom =
  (region: number) =>
  ({ step }: TracedLine): boolean =>
    step.received?.from === region;
const reaches =
  (region: number) =>
  ({ step }: TracedLine): boolean =>
    step.kind !== "lose" && step.received?.to === region;
const carries =
  (value: string) =>
  ({ values }: TracedLine): boolean =>
    values?.includes(value) === true;
const after = (lines: readonly TracedLine[], line: TracedLine): TracedLine[] => lines.slice(lines.indexOf(line) + 1);

/**
 * Finds the action that wrote a test value such as "v1". Returns undefined if an earlier message has the same text,
 * which may then be a protocol version.
 */
function findWrite(lines: readonly TracedLine[], value: string): TracedLine | undefined {
  const first = lines.find((line) => carries(value)(line) || (isAction(line) && line.step.text.includes(`"${value}"`)));
  return first && isAction(first) ? first : undefined;
}

/**
 * Finds the response to a request that the replica had already sent, and was still waiting for, when it ran `action`.
 */
function findAwaitedReply(lines: readonly TracedLine[], action: TracedLine): TracedLine | undefined {
  const sent = lines.slice(0, lines.indexOf(action)).flatMap(({ step }) => step.sent ?? []);
  const requests = lines.flatMap(({ step, request }) =>
    request && sent.some(({ number }) => number === step.received?.number) ? request : [],
  );
  return after(lines, action).find((line) => reaches(action.step.region)(line) && requests.includes(line.request!));
}

/**
 * Lists the server's messages to `reader` after `upload`. The list ends with the first message that is not merely a
 * response to one of the reader's own uploads.
 */
function listRepliesAfter(lines: readonly TracedLine[], upload: TracedLine, reader: number): TracedLine[] {
  const later = after(lines, upload);
  const findRequest = ({ request }: TracedLine) =>
    request && later.find((line) => line.request === request && reaches(SERVER)(line));
  const replies = later.filter(
    (line) => reaches(reader)(line) && line.data !== undefined && (!line.request || findRequest(line)),
  );
  return replies.slice(
    0,
    1 +
      Math.max(
        0,
        replies.findIndex((line) => !findRequest(line)?.values?.length),
      ),
  );
}

/**
 * Finds a later, successful PUT from another replica that overwrote the uploaded resource without including `value`.
 */
const findOverwrite = (lines: readonly TracedLine[], upload: TracedLine, value: string): TracedLine | undefined =>
  after(lines, upload).find((line) => {
    const { http, wasRejected } = line.request ?? {};
    const isSameUrl = http?.method === "PUT" && http.url === upload.request?.http?.url && !wasRejected;
    return isSameUrl && reaches(SERVER)(line) && !isFrom(upload.step.received!.from)(line) && !carries(value)(line);
  });

const markAmbiguous = (trace: ValueTrace, isAmbiguous: boolean): ValueTrace =>
  isAmbiguous ? { ...trace, harm: { ...trace.harm, isAmbiguous } } : trace;

function traceWrite(
  lines: readonly TracedLine[],
  { value, shownBy, lackedBy: reader }: ValueDifference,
  hasServer: boolean,
): ValueTrace | undefined {
  const action = findWrite(lines, value);
  if (!action || reader === undefined) return undefined;
  const [writer, name] = [action.step.region, `"${value}"`];
  const awaited = findAwaitedReply(lines, action);
  const carriers = lines.filter(carries(value));
  const revert = lines.findLast(({ step, lost }) => step.region === reader && lost?.includes(value));
  const trace = (fate: HarmedValue["fate"], ...evidence: ValueTrace["evidence"]): ValueTrace => ({
    harm: { value, writer, reader, fate, ...(awaited && { isDuringSync: true }) },
    evidence: [[carriers[0]], ...evidence, [revert, `${name} disappears`]],
  });
  if (carriers.length === 0) {
    const attempt = lines.findLast(({ unsentValues }) => unsentValues?.includes(value));
    if (attempt) return trace("upload lost", [attempt, "never sent again"]);
    const hasSpread = lines.some(({ step, gained }) => step.region !== writer && gained?.includes(value));
    const isReadable =
      lines.some(({ values }) => values?.length) ||
      !lines.filter(isFrom(writer)).some(({ data }) => mayHideValues(data));
    const next = after(lines, awaited ?? action).find((line) => isFrom(writer)(line) && line.data !== undefined);
    // A replica that lost the value before its next message had no chance to send it.
    const wasLostFirst = !awaited && revert !== undefined && (!next || lines.indexOf(revert) < lines.indexOf(next));
    return isReadable && !hasSpread && !wasLostFirst
      ? trace("unsent", [action, `no message ever carries ${name}`], [awaited], [next])
      : undefined;
  }
  if (carriers.every(({ step }) => step.kind === "lose"))
    return trace("upload lost", [carriers.at(-1), "never sent again"]);
  const upload = hasServer ? carriers.find((line) => reaches(SERVER)(line) && !line.request?.wasRejected) : undefined;
  if (hasServer && !upload) {
    const last = carriers.at(-1)!;
    const keepsTrying = last.step.kind === "exchange";
    const conflict = lines.find(({ request, step }) => request === last.request && CONFLICTS.includes(step.refused));
    if (conflict && !keepsTrying) return trace("conflict", [last], [conflict]);
    return markAmbiguous(trace("upload lost", [last]), keepsTrying);
  }
  const overwrite = upload && shownBy === undefined && findOverwrite(lines, upload, value);
  if (overwrite) {
    // A condition does not help a device that already sends one, or that had downloaded the value before it overwrote
    // it.
    const isConditional = overwrite.request!.http!.headers.some(([header]) => /^if-match$/i.test(header));
    const hadValue = lines
      .slice(0, lines.indexOf(overwrite))
      .filter(carries(value))
      .some(reaches(overwrite.step.received!.from));
    return markAmbiguous(
      trace("overwritten", [upload], [overwrite, `replaces the upload of ${name}`]),
      isConditional || hadValue,
    );
  }
  if (revert) return trace("reverted");
  const delivery = carriers.find(reaches(reader));
  if (delivery) return trace("ignored", [delivery, `${name} is not applied`]);
  if (!upload || reader === writer) return undefined;
  const replies = listRepliesAfter(lines, upload, reader);
  const lost = carriers.findLast(({ step }) => step.received?.to === reader);
  return trace("not forwarded", [upload], [lost], [replies[0]], [replies.at(-1), `lacks ${name}`]);
}

/**
 * Detects divergence from a timestamp tie: two replicas keep different writes with equal timestamps, although at least
 * one has received both.
 */
function traceTie(
  lines: readonly TracedLine[],
  { value, lackedBy: reader }: ValueDifference,
  all: readonly ValueDifference[],
): ValueTrace | undefined {
  const findUpload = (written: string) => lines.find(carries(written));
  const readStamp = (written: string) => findStampOf(written, findUpload(written)?.data);
  const [action, stamp] = [findWrite(lines, value), readStamp(value)];
  if (!action || reader === undefined || stamp === undefined) return undefined;
  const delivery = lines.filter(carries(value)).find(reaches(reader));
  const rival = all.find(
    (other) => other.shownBy === reader && other.lackedBy !== undefined && readStamp(other.value) === stamp,
  )?.value;
  if (!delivery || rival === undefined || findWrite(lines, rival) === action) return undefined;
  const trace: ValueTrace = {
    harm: { value, writer: action.step.region, reader, fate: "tie", rival, stamp },
    evidence: [[findUpload(value)], [findUpload(rival)], [delivery, `keeps "${rival}"`]],
  };
  // If only one replica has received both writes, it may have chosen the right one.
  return markAmbiguous(trace, !lines.filter(carries(rival)).some(reaches(action.step.region)));
}

function traceRemoval(
  lines: readonly TracedLine[],
  { value, shownBy: reader }: ValueDifference,
  removal: TracedLine,
): ValueTrace | undefined {
  if (reader === undefined) return undefined;
  const [writer, name, later] = [removal.step.region, `"${value}"`, after(lines, removal)];
  const awaited = findAwaitedReply(lines, removal);
  const upload = after(lines, awaited ?? removal).find(
    (line) => isFrom(writer)(line) && (line.data !== undefined || line.request?.http?.method === "DELETE"),
  );
  const comeback = later.find(({ step, gained }) => step.region === writer && gained?.includes(value));
  const trace = (fate: HarmedValue["fate"], ...evidence: ValueTrace["evidence"]): ValueTrace => ({
    harm: { value, writer, reader, fate, ...(awaited && { isDuringSync: true }) },
    evidence: [[removal, `removes ${name}`], [upload], ...evidence],
  });
  if (comeback) {
    const stale = later.find((line) => carries(value)(line) && !isFrom(writer)(line) && !isFrom(SERVER)(line));
    return trace(
      "resurrected",
      [lines.indexOf(stale!) < lines.indexOf(comeback) ? stale : undefined],
      [comeback, `${name} is back`],
    );
  }
  // Without a server, the removal reaches the reader directly, and no later message is a reply to it.
  const reply = upload && !reaches(reader)(upload) ? listRepliesAfter(lines, upload, reader).at(-1) : undefined;
  return reader === writer ? undefined : trace("removal missed", [reply, `${name} stays`]);
}
