// Turns a counterexample of `harness converge` into the steps of a defect.
import { type ConvergeFailure, type ConvergeStep, STEP_PLACE } from "../../harness/results/converge-schema.ts";
import { changesOfStep, clockLabel, collapseRepeatedSteps, formatReplicaValue } from "../summary/converge.ts";
import type { DefectStep } from "./defect.ts";

const FAULT_KINDS = new Set(["lose", "cut", "clock", "restart", "amnesia", "restore", "absence"]);
const MESSAGE_KINDS = new Set(["deliver", "exchange", "timer"]);
/** A request and its response share a line if they and the step's note have at most this many characters. */
const MAX_ROUND_TRIP_LENGTH = 78;

export function describeReplicaSteps(failure: ConvergeFailure, regionIds: readonly string[]): DefectStep[] {
  const isOfApplication = failure.needs !== undefined;
  const shortenTimes = makeTimeShortener(failure);
  const firstEventAt = failure.steps.findIndex(({ kind }) => !MESSAGE_KINDS.has(kind));
  return collapseRepeatedSteps(failure).flatMap(({ step, index }) => {
    const id = regionIds[step.region] ?? "";
    const subject = [`${id}: `, `${id} `].find((start) => step.text.startsWith(start)) ?? "";
    const isFailing = index === failure.failedAt;
    const note = describeEffect(failure, step, index);
    const isRoutine = MESSAGE_KINDS.has(step.kind) || (step.kind === "send" && !isOfApplication);
    const isDecisive = index === failure.contrast?.step;
    const isContext =
      isRoutine &&
      !isFailing &&
      !isDecisive &&
      (failure.harm ? !step.isOnTrace && !step.refused : !step.isEvidence && !note);
    // Once the harmed value is traced, the start-up and the rest of the final sync explain nothing.
    if (failure.harm && isContext && step.kind === "exchange" && (!note || step.region !== failure.harm.reader))
      return [];
    if (failure.harm && isContext && index < firstEventAt) return [];
    const text = shortenTimes(step.text.slice(subject.length).replace(STEP_PLACE, ""));
    const content = shortenTimes(step.brief ?? step.content ?? "");
    const texts = isOfApplication
      ? describeApplicationStep(text, content, MAX_ROUND_TRIP_LENGTH - note.length)
      : [[text, clockLabel(step).replace(/^it/, "and")].join(" ").trimEnd() + (content && `: ${content}`)];
    return texts.map((line, at) => ({
      actor: subject && id,
      text: line.replace(/^the final exchange begins: .*/, "all replicas sync without faults, until nothing changes"),
      isFault: FAULT_KINDS.has(step.kind) && !step.text.includes(" is back "),
      note: (at === texts.length - 1 && shortenTimes(note)) || undefined,
      place: STEP_PLACE.exec(step.text)?.[1],
      isContext,
      isDecisive: (isDecisive && at === 0) || undefined,
    }));
  });
}

function describeEffect(failure: ConvergeFailure, { kind, note, refused }: ConvergeStep, index: number): string {
  if (refused !== undefined) return `refused: ${refused}`;
  // An application's action already shows what it writes.
  if (note !== undefined || (failure.needs && kind === "operation" && index !== failure.failedAt)) return note ?? "";
  return changesOfStep(failure, index)
    .map(
      ({ place, before, after }) => `${place || "view"}: ${formatReplicaValue(before)} → ${formatReplicaValue(after)}`,
    )
    .join(", ");
}

/** Returns two lines for a request and a response that are longer than `room` together. */
function describeApplicationStep(text: string, content: string, room: number): string[] {
  if (content === "") return [text.replace(/^sync\(\)/, "starts a sync")];
  const [, request, status] = /^([A-Z]+ \S+) → (\d+)$/.exec(text) ?? [];
  const [isRoundTrip, sent = "", got = ""] = /^(?:sent (.*?))?(?:(?:^|, )got (.*))?$/.exec(content) ?? [];
  // A message is identified by its content, so its number is redundant.
  if (!request || !isRoundTrip) return [`${text.replace(/^receives (m\d+|a frame) from /, "gets from ")}: ${content}`];
  const [call, reply] = [`${request} ${sent}`.trimEnd(), `→ ${status} ${got}`.trimEnd()];
  return !got || call.length + reply.length < room ? [`${call} ${reply}`] : [call, `  ${reply}`];
}

const EPOCH_MS = /(?<![\w.])1\d{12}(?![\w])/g;

/** Returns a function that writes an application's timestamps relative to the earliest one, as `T+0ms` and `T+3ms`. */
export function makeTimeShortener({ needs, steps }: ConvergeFailure): (text: string) => string {
  const all = steps
    .flatMap(({ text, content, brief = content }) => `${text} ${brief}`.match(EPOCH_MS) ?? [])
    .map(Number);
  if (!needs || all.length === 0) return (text) => text;
  const firstMs = Math.min(...all);
  // A bare `T` would look like a placeholder for any time, and hide that two timestamps are equal.
  const format = (ms: number): string => `T${ms >= 0 ? "+" : ""}${ms}ms`;
  return (text) => text.replace(EPOCH_MS, (time) => format(Number(time) - firstMs));
}
