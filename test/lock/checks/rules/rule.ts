import { expect, test } from "vitest";
import type { Finding } from "../../../../harness/contracts/check.ts";
import type { HistoryEvent } from "../../../../harness/contracts/history.ts";
import type { LockPlan } from "../../../../harness/contracts/lock-plan.ts";
import { type JudgeOptions, judgeLock } from "../../../../harness/lock/judge.ts";
import { findingTag } from "../../../../harness/results/causes.ts";
import { milestone, runOf, worker } from "../hand-written.ts";

export type History = readonly (HistoryEvent | false | undefined | History)[];

export interface Setting extends JudgeOptions {
  /** The capabilities that the lock declares. */
  lock?: Record<string, unknown>;
  /**
   * If true, the history is from real servers, whose timestamps may be 50 ms late. By default, it is from virtual time.
   */
  real?: boolean;
  plan?: Partial<LockPlan>;
  arm?: string;
  /** When the round ends. Default: 20 s. */
  endMs?: number;
}

const flat = (history: History): HistoryEvent[] =>
  history.flatMap((part) => (Array.isArray(part) ? flat(part) : part ? [part as HistoryEvent] : []));

export function runWith(history: History, { lock = {}, real, plan, arm, endMs = 20_000 }: Setting = {}) {
  const ready = worker(0, "ready", { worker: 1, detail: { capabilities: lock, simulated: !real } });
  return runOf([ready, ...flat(history), milestone(endMs, "healed")], plan, arm);
}

export const judge = (history: History, setting: Setting = {}) => judgeLock(runWith(history, setting), setting);

/** Returns helpers that judge a history and describe the findings whose property or tag matches `topic`. */
export function about(topic: RegExp, usual: Setting = {}) {
  const found = (history: History, setting: Setting = {}): Finding[] => {
    const all = { ...usual, ...setting, lock: { ...usual.lock, ...setting.lock } };
    const { findings, warnings, limits, checkErrors } = judge(history, all);
    expect(checkErrors).toEqual([]);
    return [...findings, ...warnings, ...limits].filter(
      (one) => topic.test(one.property!) || topic.test(findingTag(one)),
    );
  };
  const label = ({ kind, limit, class: name }: Finding) => (kind === "violation" ? name : `${limit ?? kind}: ${name}`);
  return {
    found,
    /**
     * Lists the findings: a violation as its class, and others as `warning: class` or `lost writes: class`. Empty if
     * there are none.
     */
    said: (history: History, setting?: Setting) => found(history, setting).map(label).sort().join(", "),
    /** Returns the first finding's cause, such as `proven: sentence`, or an empty string if it has no diagnosis. */
    cause(history: History, setting?: Setting) {
      const { diagnosis } = found(history, setting)[0]!;
      return diagnosis ? `${strengthOf(diagnosis)}: ${diagnosis.cause}` : "";
    },
    /** Returns what a report shows for each finding: the message, the cause, the fix and the evidence. */
    story: (history: History, setting?: Setting) =>
      found(history, setting)
        .flatMap((one) => [
          `${label(one)}: ${one.message}`,
          ...(one.diagnosis
            ? [`${strengthOf(one.diagnosis)}: ${one.diagnosis.cause} ${one.diagnosis.fix ?? ""}`.trim()]
            : []),
          ...one.evidence.map(({ atNs, op, note, detail }) => `  ${atNs / 1e6} ${op}: ${note ?? detail?.command}`),
        ])
        .join("\n"),
  };
}

/** Summarizes a property's row in the results table: its count if it passed, and otherwise its state and the reason. */
export function row(name: string, history: History, setting?: Setting) {
  const { properties, leftOut } = judge(history, setting);
  const own = properties.find((property) => property.name === name);
  if (own?.state === "held") return Object.values(own.tested)[0];
  if (own) return own.state === "violated" ? own.state : `not tested: ${own.message}`;
  return leftOut.find((line) => line.startsWith(`${name}: `))?.replace(name, "left out") ?? "absent";
}

export const has = (text: string) => expect.stringContaining(text);

/** Tests a rule on both sides of its boundary: for each pair in `sides`, `play(input)` must equal the result. */
export function rule(name: string, play: (input) => unknown, ...sides: [input: unknown, result: unknown][]) {
  test(name, () => {
    for (const [at, [input, result]] of sides.entries()) expect.soft(play(input), `side ${at + 1}`).toEqual(result);
  });
}

export const strengthOf = (diagnosis: Finding["diagnosis"]) =>
  diagnosis?.isObservation ? "observed" : diagnosis?.certainty;
