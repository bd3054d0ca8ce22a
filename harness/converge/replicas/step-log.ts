// Builds the readable steps of a counterexample. One schedule step can produce several lines, such as a sync and its
// messages.

import type { ConvergeFailure, ConvergeStep } from "../../results/converge-schema.ts";
import { show } from "../values.ts";
import type { Failure } from "../world/world.ts";
import { abridgeMessage } from "./abridge-message.ts";
import { copyMessage, listWrittenValues } from "./copy.ts";
import { foldIdleRequests, joinRoundTrips } from "./fold-requests.ts";
import type { ApiRequest } from "./network.ts";
import { type Network, shortenUuids } from "./network.ts";
import type { HttpRequest } from "./runtime.ts";
import { selectLines, type TimelineLine } from "./select-lines.ts";
import { type TracedLine, traceHarmedValue } from "./trace-value.ts";
import { listDifferences } from "./view-differences.ts";

interface StepLogLine extends TimelineLine, TracedLine {
  /** Produces the text lazily, because an action's arguments are known only after it has run. */
  write(): string;
  /** The WebSocket frames and response chunks that were lost in flight when this step broke their connection. */
  dropped?: StepLogLine[];
}

interface Endpoint {
  id: string;
  index: number;
}

type Explanation = Pick<ConvergeFailure, "harm" | "lockedOut">;

/**
 * The checks that compare two views. Only their failures have a differing value that can be traced through the
 * messages.
 */
const COMPARING_ORACLES = [
  "DIVERGED",
  "LATE-JOINER",
  "SYNC-CHANGED",
  "CALM-RUN",
  "CONCURRENT-LOSS",
  "LOST-DURING-SYNC",
];

function listExtraValues(view: unknown, other: unknown): string[] {
  const known = new Set(listWrittenValues(other));
  return [...new Set(listWrittenValues(view))].filter((value) => !known.has(value));
}

export class StepLog {
  isFinal = false;
  isExchanging = false;
  valueAtStart: string | undefined;
  /** The failure's diagnosis from the logged messages, such as where a value was lost. Set by `conclude`. */
  explanation: Explanation = {};
  /** The first view of each replica and all later changes, in order. */
  readonly shownViews: { region: number; view: unknown }[] = [];
  private readonly lines: StepLogLine[] = [];

  get length(): number {
    return this.lines.length;
  }

  stepAt(index: number): ConvergeStep | undefined {
    return this.lines[index]?.step;
  }

  private viewsOf(region: number): unknown[] {
    return this.shownViews.filter((one) => one.region === region).map(({ view }) => view);
  }

  addStep(kind: string, region: number, text: string | (() => string), more: Partial<ConvergeStep> = {}): ConvergeStep {
    const step = { kind: this.isFinal && kind === "deliver" ? "exchange" : kind, region, text: "", ...more };
    this.lines.push({
      step,
      write: typeof text === "string" ? () => text : text,
      isInExchange: this.isExchanging,
      hadEffect: false,
    });
    return step;
  }

  beginExchange(text: string): void {
    this.isExchanging = true;
    this.addStep("settle", 0, text);
  }

  addOfflineRequest(region: number, text: string, { url, body }: HttpRequest): void {
    this.addStep("send", region, text);
    this.lines.at(-1)!.unsentValues = listWrittenValues([url, Buffer.from(body).toString()]);
  }

  /** Logs a backlog as one step. The report omits its messages, as it does those of a full sync. */
  beginBacklog(region: number, text: string): void {
    this.addStep("backlog", region, text);
    this.isExchanging = true;
  }

  /** Marks the latest step as having started while the previous step was still running. */
  noteOverlap(): void {
    const line = this.lines.at(-1)!;
    const { write } = line;
    line.step.overlaps = true;
    line.write = () => `${write()}, during the step before`;
  }

  /**
   * Records what the latest step's message carries.
   * @param request set if the step is the first delivery of this request, or the delivery of its response
   */
  noteMessage(network: Network, message: number, request?: ApiRequest): void {
    const line = this.lines.at(-1)!;
    const data = copyMessage(network.readData(message));
    Object.assign(line, { values: network.listValues(message), data, request });
    if (typeof data !== "object" || !line.step.content) return;
    const { kind, request: call } = network.open(message);
    const brief = shortenUuids(abridgeMessage(data));
    if (call?.http || kind === "frame" || kind === "message") line.step.brief = brief;
    else if (kind === "request") line.step.brief = `${call!.path.join(".")}(${brief.slice(1, -1)})`;
    else if (kind === "answer") line.step.brief = `${call!.path.join(".")}() returned ${brief}`;
  }

  /** Records a frame that was lost with its connection. It becomes a step only if it explains the failure. */
  noteDroppedFrame(network: Network, message: number, from: Endpoint, to: Endpoint): void {
    const cause = this.lines.at(-1);
    if (!cause) return;
    const text = network.describeStep(message, from.id, to.id, "lost");
    const received = { number: message, from: from.index, to: to.index };
    this.addStep("lose", to.index, text, { text, received, content: network.describe(message) });
    this.noteMessage(network, message);
    cause.dropped = [...(cause.dropped ?? []), this.lines.pop()!];
  }

  noteSent(number: number, from: number, to: number): void {
    const step = this.lines.at(-1)?.step;
    if (step) step.sent = [...(step.sent ?? []), { number, from, to }];
  }

  noteView(region: number, id: string, view: unknown): void {
    const value = show(view);
    const earlier = this.viewsOf(region);
    const changes = earlier.length > 0 ? listDifferences(earlier.slice(-1), view) : [];
    const hasChanged = changes.length > 0;
    this.valueAtStart ??= value;
    if (hasChanged || earlier.length === 0) this.shownViews.push({ region, view });
    if (hasChanged && this.lines.at(-1)?.step.region !== region)
      this.addStep("timer", region, `a timer of ${id} fires`);
    const line = this.lines.at(-1);
    if (line?.step.region !== region) return;
    line.step.value = value;
    line.step.changes = [...(line.step.changes ?? []), ...changes];
    line.hadEffect ||= hasChanged;
    if (!hasChanged) return;
    line.gained = [...(line.gained ?? []), ...listExtraValues(view, earlier.at(-1))];
    line.lost = [...(line.lost ?? []), ...listExtraValues(earlier.at(-1), view)];
  }

  /**
   * Returns the counterexample's steps and the index of the failing one. `isIdle` is true if the failure came after the
   * last step, in the final checks.
   */
  conclude(
    failure: Failure | undefined,
    isIdle: boolean,
    hasServer = false,
  ): { steps: ConvergeStep[]; failedAt: number } {
    for (const line of this.lines) line.step.text = line.write();
    if (failure) this.explanation = this.explain(failure, hasServer);
    const lines = this.lines.flatMap((line) => {
      const isFailing = !isIdle && line === this.lines.at(-1);
      return [line, ...(line.dropped ?? []).filter(({ step }) => step.isOnTrace && !isFailing)];
    });
    const steps = foldIdleRequests(joinRoundTrips(selectLines(lines, failure, isIdle)));
    this.hideOmittedMessages(steps);
    return { steps, failedAt: isIdle ? steps.length : Math.max(0, steps.length - 1) };
  }

  /**
   * Traces the lost or resurrected value through the logged messages, and marks the steps that the report must show as
   * evidence.
   */
  private explain(failure: Failure, hasServer: boolean): Explanation {
    const { oracle, region, comparedWith, expectedViews, expected } = failure;
    if (!COMPARING_ORACLES.includes(oracle)) return {};
    const lockedOut = this.findLockout(comparedWith) ?? this.findLockout(region);
    if (lockedOut) return { lockedOut };
    // Tracing a value needs the view after each action, which a backlog omits.
    if (this.lines.some(({ step }) => step.kind === "backlog")) return {};
    const [wrong, right] = [this.viewsOf(region).at(-1), expectedViews?.[0] ?? expected];
    const differences = [
      ...listExtraValues(right, wrong).map((value) => ({ value, shownBy: comparedWith, lackedBy: region })),
      ...listExtraValues(wrong, right).map((value) => ({ value, shownBy: region, lackedBy: comparedWith })),
    ];
    const lines = this.lines.flatMap((line) => [line, ...(line.dropped ?? [])]);
    const trace = traceHarmedValue(lines, differences, hasServer);
    if (!trace) return {};
    for (const [line, note] of trace.evidence) {
      // Mark a request and its response together, so that the report shows both.
      const marked = lines.filter((other) => other === line || (other.request && other.request === line?.request));
      for (const { step } of marked) Object.assign(step, { isEvidence: true, isOnTrace: true });
      if (line && note) line.step.note = note;
    }
    return { harm: trace.harm };
  }

  private findLockout(region: number | undefined): ConvergeFailure["lockedOut"] {
    const replies = this.lines.filter(
      ({ step, request }) => request && step.kind === "exchange" && step.region === region,
    );
    const reason = replies.at(-1)?.step.refused;
    // A 404 to a read says that there is no data yet.
    const isRefused = ({ step, request }: StepLogLine): boolean =>
      step.refused !== undefined && !(step.refused === "Not Found" && request?.http?.method === "GET");
    return region && reason && replies.every(isRefused) ? { region, reason } : undefined;
  }

  /**
   * Removes the sends of messages whose delivery the report omits. The sequence diagram would otherwise draw them as
   * never delivered.
   */
  private hideOmittedMessages(steps: readonly ConvergeStep[]): void {
    const omitted = new Set(this.lines.map(({ step }) => step.received?.number));
    for (const { received } of steps) omitted.delete(received?.number);
    for (const step of steps) step.sent &&= step.sent.filter(({ number }) => !omitted.has(number));
  }
}
