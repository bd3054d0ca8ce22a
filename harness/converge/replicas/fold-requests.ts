// Shortens a counterexample's requests. Real sync code signs in, lists folders and polls, and those requests would bury
// the few that matter.
import type { ConvergeStep } from "../../results/converge-schema.ts";
import { type ApiRequest, describeRequest } from "./network.ts";

/** A step of a counterexample. `request` is set if the step delivers a request or its response. */
export interface RequestLine {
  step: ConvergeStep;
  hadEffect: boolean;
  request?: ApiRequest | undefined;
  /**
   * The unique test values ("v1", "v2", ...) in this step's message. Undefined if there is no message, or it is binary.
   */
  values?: readonly string[] | undefined;
}

/** The minimum number of consecutive irrelevant request steps that the report collapses into one line. */
const MIN_FOLDED_STEPS = 3;
const MAX_NAMES_IN_FOLD = 3;

/** Shows an HTTP request and its response as one step, if nothing happened between them. */
export function joinRoundTrips<Line extends RequestLine>(lines: readonly Line[]): Line[] {
  const isRoundTrip = (first: Line | undefined, second: Line | undefined): boolean =>
    first?.request?.http !== undefined &&
    first.request === second?.request &&
    first.step.region === 0 &&
    second.step.region !== 0 &&
    !first.step.overlaps;
  return lines.flatMap((line, at) => {
    if (isRoundTrip(line, lines[at + 1])) return [];
    if (!isRoundTrip(lines[at - 1], line)) return [line];
    const [sent, received] = [lines[at - 1]!.step, line.step];
    const join = (request: string | undefined, response: string | undefined): string | undefined =>
      [request && `sent ${request}`, response && `got ${response}`].filter(Boolean).join(", ") || undefined;
    const values = [lines[at - 1]!.values ?? [], line.values ?? []].flat();
    return [
      {
        ...line,
        values,
        step: {
          ...(sent.isEvidence && { isEvidence: true }),
          ...(sent.note && { note: sent.note }),
          ...line.step,
          text: line.step.text.replace(" receives ", ": "),
          content: join(sent.content, received.content),
          brief: join(sent.brief ?? sent.content, received.brief ?? received.content),
        },
      },
    ];
  });
}

/**
 * Whether a request is irrelevant to the report: it succeeded, changed no view, and carried no value that an action
 * wrote.
 */
const isIdleRequest = ({ step, request, hadEffect, values = [] }: RequestLine): boolean =>
  request !== undefined &&
  !request.wasRejected &&
  !hadEffect &&
  !step.overlaps &&
  !step.isEvidence &&
  values.length === 0;

/** Collapses consecutive requests that had no effect into one summary step, to shorten the report. */
export function foldIdleRequests(lines: readonly RequestLine[]): ConvergeStep[] {
  const runs: RequestLine[][] = [];
  for (const [at, line] of lines.entries()) {
    // Never collapse the last step, because it may be the failing one.
    if (at > 0 && at < lines.length - 1 && isIdleRequest(line) && isIdleRequest(lines[at - 1]!))
      runs.at(-1)!.push(line);
    else runs.push([line]);
  }
  return runs.flatMap((run) => (run.length < MIN_FOLDED_STEPS ? run.map(({ step }) => step) : summarize(run)));
}

function summarize(run: readonly RequestLine[]): ConvergeStep {
  const requests = [...new Set(run.map(({ request }) => request!))];
  const names = [...new Set(requests.map((request) => describeRequest(request).replace(/\?.*/, "")))];
  const shown = `${names.slice(0, MAX_NAMES_IN_FOLD).join(", ")}${names.length > MAX_NAMES_IN_FOLD ? ", ..." : ""}`;
  const { kind, received, sent } = run.at(-1)!.step;
  return { kind, region: 0, text: `${requests.length} requests change no view: ${shown}`, received, sent };
}
