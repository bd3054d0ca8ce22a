// Builds the readable steps of a counterexample. One schedule step can produce several lines, such as a sync and its messages.
import type { ConvergeFailure, ConvergeStep } from "../../results/converge-schema.ts";
import { show } from "../values.ts";
import type { Failure } from "../world/world.ts";
import { foldIdleRequests, joinRoundTrips } from "./fold-requests.ts";
import type { ApiRequest } from "./network.ts";
import { selectLines, type TimelineLine } from "./select-lines.ts";
import { findUndeliveredValue } from "./trace-value.ts";
import { listDifferences } from "./view-differences.ts";

interface StepLogLine extends TimelineLine {
  /** Produces the text lazily, because an action's arguments are known only after it has run. */
  write(): string;
}

export class StepLog {
  isFinal = false;
  isExchanging = false;
  valueAtStart: string | undefined;
  private readonly lines: StepLogLine[] = [];
  /** The views that each replica has shown, in order. */
  private readonly views = new Map<number, unknown[]>();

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
  noteMessage(values: readonly string[] | undefined, request?: ApiRequest): void {
    Object.assign(this.lines.at(-1)!, { values, request });
  }

  noteSent(number: number, from: number, to: number): void {
    const step = this.lines.at(-1)?.step;
    if (step) step.sent = [...(step.sent ?? []), { number, from, to }];
  }

  noteView(region: number, id: string, view: unknown): void {
    const value = show(view);
    const earlier = this.views.get(region) ?? [];
    const changes = earlier.length > 0 ? listDifferences(earlier.slice(-1), view) : [];
    const hasChanged = changes.length > 0;
    this.valueAtStart ??= value;
    if (hasChanged || earlier.length === 0) this.views.set(region, [...earlier, view]);
    if (hasChanged && this.lines.at(-1)?.step.region !== region)
      this.addStep("timer", region, `a timer of ${id} fires`);
    const line = this.lines.at(-1);
    if (line?.step.region !== region) return;
    line.step.value = value;
    line.step.changes = [...(line.step.changes ?? []), ...changes];
    line.hadEffect ||= hasChanged;
  }

  /** Returns the counterexample's steps and the index of the failing one. `isIdle` is true if the failure came after the last step, in the final checks. */
  conclude(failure: Failure | undefined, isIdle: boolean): { steps: ConvergeStep[]; failedAt: number } {
    for (const line of this.lines) line.step.text = line.write();
    const steps = foldIdleRequests(joinRoundTrips(selectLines(this.lines, failure, isIdle)));
    this.hideOmittedMessages(steps);
    return { steps, failedAt: isIdle ? steps.length : Math.max(0, steps.length - 1) };
  }

  /** For two clients that differ, finds where a written value got stuck. Call it after `conclude`. */
  traceValue({ region, comparedWith }: Failure): Pick<ConvergeFailure, "undelivered"> {
    const readers = comparedWith === undefined ? [] : [region, comparedWith];
    const [undelivered] = readers.flatMap((reader) => findUndeliveredValue(this.lines, this.views, reader) ?? []);
    return undelivered ? { undelivered } : {};
  }

  /** A diagram would draw a message whose arrival is omitted as still in flight. */
  private hideOmittedMessages(steps: readonly ConvergeStep[]): void {
    const omitted = new Set(this.lines.map(({ step }) => step.received?.number));
    for (const { received } of steps) omitted.delete(received?.number);
    for (const step of steps) step.sent &&= step.sent.filter(({ number }) => !omitted.has(number));
  }
}
