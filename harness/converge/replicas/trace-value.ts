// Follows the value that a failure harmed through the counterexample: when it was written or removed, whether it was sent, which
// reply lacked it, and what replaced it. It states only what the messages and views show, and nothing about encoded messages.
import type { HarmedValue } from "../../results/converge-schema.ts";
import type { RequestLine } from "./fold-requests.ts";
import { findStampOf, mayHideValues } from "./message-brief.ts";

export interface TracedLine extends RequestLine {
  /** The parsed body of the step's message. */
  data?: unknown;
  /** The written values that entered and left the replica's view in this step. */
  gained?: readonly string[];
  lost?: readonly string[];
}

/** A value that one view has and another lacks. A missing region stands for the expected view. */
export interface ValueDifference {
  value: string;
  shownBy: number | undefined;
  lackedBy: number | undefined;
}

export interface ValueTrace {
  harm: HarmedValue;
  /** The lines that tell the story, some with a note. */
  evidence: [line: TracedLine | undefined, note?: string][];
}

const SERVER = 0;

/** If several values differ, the earliest fate in this list explains the others. A server may drop a losing write on purpose. */
const FATES: readonly HarmedValue["fate"][] = [
  "unsent",
  "upload lost",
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
    // An edit replaces the value with another one, which has a trace of its own.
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

/** The action that wrote a value. A text that was sent before that action is something else, such as a protocol version. */
function findWrite(lines: readonly TracedLine[], value: string): TracedLine | undefined {
  const first = lines.find((line) => carries(value)(line) || (isAction(line) && line.step.text.includes(`"${value}"`)));
  return first && isAction(first) ? first : undefined;
}

/** The reply for which an action's replica was waiting while the action ran. */
function findAwaitedReply(lines: readonly TracedLine[], action: TracedLine): TracedLine | undefined {
  const sent = lines.slice(0, lines.indexOf(action)).flatMap(({ step }) => step.sent ?? []);
  const requests = lines.flatMap(({ step, request }) =>
    request && sent.some(({ number }) => number === step.received?.number) ? request : [],
  );
  return after(lines, action).find((line) => reaches(action.step.region)(line) && requests.includes(line.request!));
}

/** The messages that the server sent to a reader after an upload, up to the first that answers no upload of the reader's own. */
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

/** Another replica's PUT to the same URL, which succeeded and lacks the value. */
const findOverwrite = (lines: readonly TracedLine[], upload: TracedLine, value: string): TracedLine | undefined =>
  after(lines, upload).find((line) => {
    const { http, wasRejected } = line.request ?? {};
    const isSameUrl = http?.method === "PUT" && http.url === upload.request?.http?.url && !wasRejected;
    return isSameUrl && reaches(SERVER)(line) && !isFrom(upload.step.received!.from)(line) && !carries(value)(line);
  });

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
    const hasSpread = lines.some(({ step, gained }) => step.region !== writer && gained?.includes(value));
    const isReadable =
      lines.some(({ values }) => values?.length) ||
      !lines.filter(isFrom(writer)).some(({ data }) => mayHideValues(data));
    const next = after(lines, awaited ?? action).find((line) => isFrom(writer)(line) && line.data !== undefined);
    return isReadable && !hasSpread
      ? trace("unsent", [action, `no message ever carries ${name}`], [awaited], [next])
      : undefined;
  }
  if (carriers.every(({ step }) => step.kind === "lose"))
    return trace("upload lost", [carriers.at(-1), "never sent again"]);
  const upload = hasServer ? carriers.find((line) => reaches(SERVER)(line) && !line.request?.wasRejected) : undefined;
  if (hasServer && !upload) return trace("upload lost", [carriers.at(-1)]);
  const overwrite = upload && shownBy === undefined && findOverwrite(lines, upload, value);
  if (overwrite) return trace("overwritten", [upload], [overwrite, `replaces the upload of ${name}`]);
  if (revert) return trace("reverted");
  const delivery = carriers.find(reaches(reader));
  if (delivery) return trace("ignored", [delivery, `${name} is not applied`]);
  if (!upload || reader === writer) return undefined;
  const replies = listRepliesAfter(lines, upload, reader);
  const lost = carriers.findLast(({ step }) => step.received?.to === reader);
  return trace("not forwarded", [upload], [lost], [replies[0]], [replies.at(-1), `lacks ${name}`]);
}

/** Two replicas each keep one of two writes that have the same timestamp, and at least one of them has received the other write. */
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
  return {
    harm: { value, writer: action.step.region, reader, fate: "tie", rival, stamp },
    evidence: [[findUpload(value)], [findUpload(rival)], [delivery, `keeps "${rival}"`]],
  };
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
  const reply = upload && listRepliesAfter(lines, upload, reader).at(-1);
  return reader === writer ? undefined : trace("removal missed", [reply, `${name} stays`]);
}
