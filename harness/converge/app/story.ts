// The steps of a counterexample in words. One recorded step can be several of them, such as a sync and its messages.
import type { ConvergeStep } from "../../results/converge-schema.ts";
import { show } from "../values.ts";
import type { Failure } from "../world/world.ts";

interface Line {
  step: ConvergeStep;
  /** An action knows its arguments only when it has run. */
  write(): string;
  /** It belongs to a sync of all replicas, of which only the steps that matter are shown. */
  isInExchange: boolean;
  hadEffect: boolean;
}

/** Of the final exchange, so many steps are shown that changed no view, and so many that did. */
const MOST_IDLE = 12;
const MOST_EFFECTIVE = 20;

const AGREED_FAILURES: ReadonlySet<unknown> = new Set(["CONCURRENT-LOSS", "REST-CHECK"]);

export class Story {
  isFinal = false;
  isExchanging = false;
  valueAtStart: string | undefined;
  private readonly lines: Line[] = [];
  private readonly shown: string[] = [];

  tell(kind: string, region: number, text: string | (() => string), more: Partial<ConvergeStep> = {}): ConvergeStep {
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
    this.tell("settle", 0, text);
  }

  /** The last step begins while the one before it still runs. */
  noteOverlap(): void {
    const line = this.lines.at(-1)!;
    const { write } = line;
    line.step.overlaps = true;
    line.write = () => `${write()}, during the step before`;
  }

  noteSent(number: number, from: number, to: number): void {
    const step = this.lines.at(-1)?.step;
    if (step) step.sent = [...(step.sent ?? []), { number, from, to }];
  }

  noteView(region: number, id: string, view: unknown): void {
    const value = show(view);
    const hasChanged = value !== (this.shown[region] ?? value);
    this.valueAtStart ??= value;
    this.shown[region] = value;
    if (hasChanged && this.lines.at(-1)?.step.region !== region) this.tell("timer", region, `a timer of ${id} fires`);
    const line = this.lines.at(-1);
    if (line?.step.region !== region) return;
    line.step.value = value;
    line.hadEffect ||= hasChanged;
  }

  /** @param isAtRest no single step failed */
  conclude(failure: Failure | undefined, isAtRest: boolean): { steps: ConvergeStep[]; failedAt: number } {
    const told = new Set<string>();
    let effective = 0;
    // Of an exchange that has ended without the failure, only the steps with an effect are shown.
    const failingFrom = this.isExchanging
      ? this.lines.findLastIndex(({ step }) => step.kind === "settle")
      : Number.POSITIVE_INFINITY;
    const kept = this.lines.filter((line, at) => {
      const { step, isInExchange, hadEffect } = line;
      step.text = line.write();
      if (!isInExchange || step.kind === "settle" || step.kind === "join" || (!isAtRest && line === this.lines.at(-1)))
        return true;
      if (at < failingFrom) return hadEffect;
      if (hadEffect) return effective++ < MOST_EFFECTIVE;
      // All agree on the view of such a failure, so a message without an effect explains nothing.
      if (AGREED_FAILURES.has(failure?.oracle)) return false;
      // A message without an effect matters if one of the compared replicas sends it or gets it.
      const { from, to } = step.received ?? {};
      const content = `${from} ${to} ${step.content}`;
      const isInvolved =
        step.received && [failure?.region, failure?.comparedWith].some((region) => region === from || region === to);
      if (!isInvolved || told.has(content)) return false;
      return told.add(content).size <= MOST_IDLE;
    });
    return { steps: kept.map(({ step }) => step), failedAt: isAtRest ? kept.length : Math.max(0, kept.length - 1) };
  }
}
