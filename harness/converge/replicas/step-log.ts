// Builds the readable steps of a counterexample. One schedule step can produce several lines, such as a sync and its messages.
import type { ConvergeStep } from "../../results/converge-schema.ts";
import { show } from "../values.ts";
import type { Failure } from "../world/world.ts";
import { listGeneratedStrings } from "./copy.ts";
import { foldIdleRequests, isIdleRequest, joinRoundTrips, type RequestLine } from "./fold-requests.ts";
import type { ApiRequest } from "./network.ts";
import { listDifferences } from "./view-differences.ts";

interface StepLogLine extends RequestLine {
  /** Produces the text lazily, because an action's arguments are known only after it has run. */
  write(): string;
  /** True if the line was logged while all replicas were syncing without faults. The report omits such lines unless they explain the failure. */
  isInExchange: boolean;
}

/** A failure report shows at most this many steps of the final exchange, counted separately for steps that changed a view and steps that did not. */
const MAX_NO_OP_STEPS_SHOWN = 12;
const MAX_IDLE_REQUESTS_SHOWN = 2;
const MAX_VIEW_CHANGES_SHOWN = 20;
/** A refused message changes no view, but can be the cause of the failure. */
const MAX_REFUSALS_SHOWN = 3;

const FAILURES_WITHOUT_DIVERGENCE: ReadonlySet<unknown> = new Set(["CONCURRENT-LOSS", "REST-CHECK"]);
const FAILURES_WITHOUT_JOINER: ReadonlySet<unknown> = new Set([...FAILURES_WITHOUT_DIVERGENCE, "CALM-RUN"]);

export class StepLog {
  isFinal = false;
  isExchanging = false;
  valueAtStart: string | undefined;
  private readonly lines: StepLogLine[] = [];
  private readonly views = new Map<number, unknown>();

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

  /** Marks the latest step as the first delivery of a request, or as the delivery of its response. */
  noteRequest(request: ApiRequest): void {
    this.lines.at(-1)!.request = request;
  }

  noteSent(number: number, from: number, to: number): void {
    const step = this.lines.at(-1)?.step;
    if (step) step.sent = [...(step.sent ?? []), { number, from, to }];
  }

  noteView(region: number, id: string, view: unknown): void {
    const value = show(view);
    const changes = this.views.has(region) ? listDifferences([this.views.get(region)], view) : [];
    const hasChanged = changes.length > 0;
    this.valueAtStart ??= value;
    this.views.set(region, view);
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
    const logged = new Set<string>();
    let effective = 0;
    let refused = 0;
    let idle = 0;
    for (const line of this.lines) line.step.text = line.write();
    // The replica that joins at the end matters only if it is the one that fails.
    const joinsAt = this.lines.findIndex(({ step }) => step.kind === "join");
    const omitsJoiner = joinsAt >= 0 && isIdle && FAILURES_WITHOUT_JOINER.has(failure?.oracle);
    const lines = joinRoundTrips(omitsJoiner ? this.lines.slice(0, joinsAt) : this.lines);
    const uploads = this.findFirstUploads();
    // Find the start of the sync during which the test failed. Earlier syncs are abridged to the steps that changed a view.
    const failingFrom = this.isExchanging
      ? lines.findLastIndex(({ step }) => step.kind === "settle")
      : Number.POSITIVE_INFINITY;
    const kept = lines.filter((line, at) => {
      const { step, isInExchange, hadEffect } = line;
      if (step.kind === "lose") return true;
      if (!isInExchange || step.kind === "settle" || step.kind === "join" || (!isIdle && line === lines.at(-1)))
        return true;
      if (step.refused !== undefined && refused++ < MAX_REFUSALS_SHOWN) return true;
      if (at < failingFrom) return hadEffect;
      if (uploads.delete(line.request) && !hadEffect) return effective++ < MAX_VIEW_CHANGES_SHOWN;
      if (hadEffect) return effective++ < MAX_VIEW_CHANGES_SHOWN;
      // If all replicas converged on the same wrong data, omit the messages that changed nothing, because they do not help to explain the failure.
      if (FAILURES_WITHOUT_DIVERGENCE.has(failure?.oracle)) return false;
      // Show a message that changed no view only if one of the two disagreeing replicas sent or received it.
      const { from, to } = step.received ?? {};
      const content = `${from} ${to} ${step.content}`;
      const isInvolved =
        step.received && [failure?.region, failure?.comparedWith].some((region) => region === from || region === to);
      if (!isInvolved || logged.has(content)) return false;
      if (isIdleRequest(line) && idle++ >= MAX_IDLE_REQUESTS_SHOWN) return false;
      return logged.add(content).size <= MAX_NO_OP_STEPS_SHOWN;
    });
    const steps = foldIdleRequests(kept);
    this.hideOmittedMessages(steps);
    return { steps, failedAt: isIdle ? steps.length : Math.max(0, steps.length - 1) };
  }

  /** The requests that first bring each written value to the server. They change no view, because a server has none, but often cause the failure. */
  private findFirstUploads(): Set<ApiRequest | undefined> {
    const byValue = new Map<string, ApiRequest>();
    for (const { request, step } of this.lines.toReversed())
      if (request && step.region === 0)
        for (const value of listGeneratedStrings(step.content)) byValue.set(value, request);
    return new Set(byValue.values());
  }

  /** A diagram would draw a message whose arrival is omitted as still in flight. */
  private hideOmittedMessages(steps: readonly ConvergeStep[]): void {
    const omitted = new Set(this.lines.map(({ step }) => step.received?.number));
    for (const { received } of steps) omitted.delete(received?.number);
    for (const step of steps) step.sent &&= step.sent.filter(({ number }) => !omitted.has(number));
  }
}
