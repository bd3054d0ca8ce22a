import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import type { Counterexample } from "../../../harness/converge/search/counterexample.ts";
import {
  addFailures,
  countFailures,
  crashOf,
  type FoundFailure,
} from "../../../harness/converge/search/found-failures.ts";
import { reportFailures, shrinkTimeMs } from "../../../harness/converge/threads/failures.ts";
import { type PooledThread, ThreadPool } from "../../../harness/converge/threads/replica-thread.ts";
import { absoluteNowMs, BrokenThread, OUT_OF_MEMORY } from "../../../harness/converge/world/heartbeat.ts";

const told = (oracle: string, eventsAfter: number): Counterexample => ({
  oracle,
  eventsBefore: 60,
  eventsAfter,
  steps: [],
  failedAt: 0,
  region: 0,
  expected: "",
  actual: "",
});

/** A failure that scripts the worker thread's responses for shrinking and describing it. */
interface ScriptedFailure extends FoundFailure {
  shrink?(untilMs: number | undefined, minRuns: number): Promise<Counterexample>;
  asFound(): Promise<Counterexample>;
}

interface Call {
  what: "shrink" | "as found";
  index: number;
  untilMs?: number | undefined;
  minRuns?: number;
}

/** Creates failures that record in `calls` whether they are shrunk or reported as found. */
function failures(list: readonly (readonly [string, number])[], calls: Call[], onShrink = () => {}): ScriptedFailure[] {
  return list.map(([oracle, index]) => ({
    oracle,
    index,
    eventsBefore: index,
    async shrink(untilMs: number | undefined, minRuns: number) {
      calls.push({ what: "shrink", index, untilMs, minRuns });
      onShrink();
      return told(oracle, 3);
    },
    async asFound() {
      calls.push({ what: "as found", index });
      return told(oracle, 60);
    },
  }));
}

async function pool(answer = async (): Promise<never> => expect.unreachable()): Promise<ThreadPool> {
  const call = ((name: string, failure: Partial<ScriptedFailure>, untilMs: number | undefined, minRuns: number) =>
    (name === "shrink" ? failure.shrink?.(untilMs, minRuns) : failure.asFound?.()) ?? answer()) as PooledThread["call"];
  const started = new ThreadPool(
    async () => ({ call, stop: () => {}, close: async () => {} }),
    async () => {},
  );
  await started.start(1);
  return started;
}

const some = [
  ["A", 1],
  ["A", 2],
  ["B", 9],
  ["A", 3],
  ["B", 12],
] as const;

describe("reporting a CRDT search's failures", () => {
  test("shrinks every failure if there is no time limit, starting with the first of each kind", async () => {
    const calls: Call[] = [];
    const result = await reportFailures(await pool(), failures(some, calls));
    expect(calls.map(({ what, index, untilMs }) => [what, index, untilMs])).toEqual(
      [1, 9, 2, 12, 3].map((index) => ["shrink", index, undefined]),
    );
    expect(result.map(({ index }) => index)).toEqual([1, 9, 2, 3, 12]);
    expect(result.every(({ counterexample }) => counterexample.shrinkingCutShort === undefined)).toBe(true);
  });

  test("marks a failure NOT-REPEATABLE if its rerun passes or fails differently", async () => {
    const drifting = (oracle: string, shrunk: Counterexample): ScriptedFailure => ({
      oracle,
      index: 1,
      eventsBefore: 1,
      shrink: async () => shrunk,
      asFound: async () => told("", 60),
    });
    const [one] = await reportFailures(await pool(), [drifting("A", told("", 49))]);
    expect(one?.counterexample).toMatchObject({
      oracle: "NOT-REPEATABLE",
      expected: "the same schedule fails with A again",
      actual: "it passed",
    });
    const [other] = await reportFailures(await pool(), [drifting("A", told("B", 3))]);
    expect(other?.counterexample.actual).toContain("it failed by B");
  });

  test("blames state shared through the CRDT's module if a failure does not reproduce in a new thread", async () => {
    const recording = { steps: [] } as unknown as NonNullable<Counterexample["recording"]>;
    const failure: ScriptedFailure = {
      oracle: "A",
      index: 1,
      eventsBefore: 1,
      shrink: async () => ({ ...told("A", 3), recording }),
      asFound: async () => expect.unreachable(),
    };
    const [kept] = await reportFailures(await pool(async () => "A" as never), [failure]);
    expect(kept?.counterexample).toMatchObject({ oracle: "A", recording });
    const [one] = await reportFailures(await pool(async () => "" as never), [failure]);
    expect(one?.counterexample).toMatchObject({
      oracle: "NOT-REPEATABLE",
      actual: expect.stringMatching(/^it passed in a new thread.*the module either keeps state/),
    });
    expect(one?.counterexample.recording).toBeUndefined();
  });

  test("a CRDT counterexample is kept if a signal stops the thread that is rerunning it for confirmation", async () => {
    const shrunk = { ...told("A", 3), recording: { steps: [] } };
    const stopped = new BrokenThread("was stopped", { index: 1, event: 0, schedule: [] }, true);
    const failure = { oracle: "A", index: 1, eventsBefore: 9, shrink: async () => shrunk };
    expect(await reportFailures(await pool(() => Promise.reject(stopped)), [failure])).toEqual([
      { index: 1, counterexample: shrunk },
    ]);
  });

  describe("when a schedule hung or crashed its thread", () => {
    const recording = { steps: [] } as unknown as NonNullable<Counterexample["recording"]>;
    const reason = "did not return within 300 ms";
    const broken = (message = reason) => new BrokenThread(message, { index: 4, event: 2, schedule: [] });
    /** @param answers The thread's response to each successive call. */
    const report = async (schedules: readonly number[], ...answers: (Counterexample | string | Error)[]) => {
      const started = await pool(async () => {
        const answer = answers.length > 1 ? answers.shift() : answers[0];
        if (answer instanceof Error) throw answer;
        return answer as never;
      });
      const reported = await reportFailures(
        started,
        schedules.map((index) => crashOf(new BrokenThread(reason, { index, event: 2, schedule: [] }))),
      );
      return reported.map(({ counterexample }) => counterexample);
    };
    const crash = { ...told("CRASH", 3), recording };

    test("reports a crash if it does so again in a new thread", async () => {
      expect(await report([4], crash, broken())).toEqual([crash]);
    });

    test("reports NOT-REPEATABLE without steps if it passes in a new thread", async () => {
      const failures = await report([4, 5], crash, "", crash);
      expect(failures).toMatchObject([{ oracle: "NOT-REPEATABLE", steps: [] }]);
      expect(failures[0]!.actual).toMatch(/^the adapter did not return within 300 ms, but it passed in a new thread/);
    });

    test("reports NOT-REPEATABLE if the rerun never reaches the same step", async () => {
      expect(await report([4], told("", 0))).toMatchObject([{ oracle: "NOT-REPEATABLE" }]);
      expect(await report([4], broken("ended its thread with code 3"))).toMatchObject([{ oracle: "NOT-REPEATABLE" }]);
    });
  });

  test("reports out-of-memory as a crash without steps, because earlier schedules may have contributed", async () => {
    const schedule = new BrokenThread(OUT_OF_MEMORY, { index: 4, event: 2, schedule: [] });
    const [failure] = await reportFailures(await pool(), [crashOf(schedule)]);
    expect(failure!.counterexample).toMatchObject({ oracle: "CRASH", steps: [] });
    expect(failure!.counterexample.actual).toMatch(/^the adapter ran out of memory \(\d+ MB of heap\)\. /);
  });

  test("retries in a new thread if a step times out during the rerun", async () => {
    let calls = 0;
    const run = async () => {
      if (++calls < 3) throw new BrokenThread("did not return", { index: 1, event: 0, schedule: [] });
      return told("A", 60);
    };
    const slow: ScriptedFailure = {
      oracle: "A",
      index: 1,
      eventsBefore: 1,
      shrink: run,
      asFound: run,
    };
    expect(await reportFailures(await pool(), [slow])).toMatchObject([{ counterexample: { oracle: "A" } }]);
  });

  test("lets the shrinking of each failure use all the remaining time", async () => {
    const calls: Call[] = [];
    const untilMs = absoluteNowMs() + 60_000;
    await reportFailures(await pool(), failures(some, calls), { untilMs });
    expect(calls.every((call) => call.what === "shrink" && call.untilMs === untilMs)).toBe(true);
  });

  test("still shrinks the first failure of each kind after the deadline", async () => {
    const calls: Call[] = [];
    await reportFailures(await pool(), failures(some, calls), { untilMs: absoluteNowMs() - 60_000 });
    expect(calls.map(({ what, index }) => [what, index])).toEqual([
      ["shrink", 1],
      ["shrink", 9],
    ]);
    expect(calls.every(({ minRuns }) => minRuns! >= 100)).toBe(true);
  });

  test("lists the shortest counterexample first and duplicates last", async () => {
    const found = (index: number, texts: readonly string[]): ScriptedFailure => ({
      oracle: "A",
      index,
      eventsBefore: index,
      asFound: () => expect.unreachable(),
      shrink: async () => ({
        ...told("A", texts.length),
        steps: texts.map((text) => ({ kind: "operation", region: 0, text })),
      }),
    });
    const list = [found(1, ["x", "y", "z"]), found(2, ["x"]), found(3, ["x"]), found(4, ["u", "v"])];
    expect((await reportFailures(await pool(), list)).map(({ index }) => index)).toEqual([2, 4, 1, 3]);
  });

  test("shrinks only the first failure of each kind, for at most a second, if the search was interrupted", async () => {
    const calls: Call[] = [];
    await reportFailures(await pool(), failures(some, calls), { signal: AbortSignal.abort() });
    expect(calls.filter(({ what }) => what === "shrink").map(({ index }) => index)).toEqual([1, 9]);
    expect(calls[0]!.untilMs! - absoluteNowMs()).toBeLessThanOrEqual(1_000);
  });

  test("stops shrinking immediately when interrupted, and reports the remaining failures unshrunk", async () => {
    const calls: Call[] = [];
    const controller = new AbortController();
    const list = failures(some, calls, () => controller.abort());
    await reportFailures(await pool(), list, { signal: controller.signal });
    expect(calls.filter(({ what }) => what === "shrink")).toHaveLength(1);
    expect(calls.filter(({ what }) => what === "as found").map(({ index }) => index)).toContain(9);
  });
});

test("shrinking gets an extra quarter of the search time, clamped to between 2 and 10 s", () => {
  expect([1_000, 6_000, 20_000, 600_000].map(shrinkTimeMs)).toEqual([2_000, 2_000, 5_000, 10_000]);
});

const failure = fc.record({
  oracle: fc.constantFrom("A", "B"),
  about: fc.constantFrom("stock", "price", undefined),
  index: fc.nat(1_000),
  eventsBefore: fc.nat(60),
});

test("combined failure counts do not depend on how failures were split among threads", async () => {
  await fc.assert(
    fc.property(fc.uniqueArray(failure, { selector: ({ index }) => index }), fc.nat(), (failures, cut) => {
      const whole = countFailures(failures);
      const one = countFailures(failures.filter((_, at) => at % 3 === cut % 3));
      const other = countFailures(failures.filter((_, at) => at % 3 !== cut % 3));
      expect(JSON.stringify(addFailures([other, one]))).toBe(JSON.stringify(whole));
      expect(Object.values(whole.counts).reduce((sum, count) => sum + count, 0)).toBe(failures.length);
    }),
  );
});

test("countFailures keeps the five shortest failures for each CRDT field", () => {
  const found = countFailures(
    Array.from({ length: 30 }, (_, index) => ({
      oracle: "LOST-UPDATE",
      about: index % 2 === 0 ? "price" : "stock",
      index,
      eventsBefore: 60 - index,
    })),
  );
  const prices = found.best.filter(({ about }) => about === "price");
  expect(prices.map(({ index }) => index)).toEqual([28, 26, 24, 22, 20]);
  expect(found.best).toHaveLength(10);
  expect(found.counts).toEqual({ "LOST-UPDATE": 30 });
});

test.each([
  [true, [1, 3]],
  [false, [1]],
])(
  "after the deadline, a CRDT failure with another cause is still shrunk only if the user has accepted some failures as known (%s)",
  async (hasKnownFindings, expected) => {
    const needing = (index, fault, lacks) => {
      const describeIt = async () => ({ ...told("A", index), needs: [fault] });
      return { oracle: "A", index, eventsBefore: index, lacks, shrink: describeIt, asFound: describeIt };
    };
    const found = [
      needing(1, "clock", ["absence"]),
      needing(2, "clock", ["loss"]),
      needing(3, "absence", ["clock"]),
      needing(4, "absence", ["clock", "restart"]),
    ];
    const reported = await reportFailures(await pool(), found, { untilMs: 0, hasKnownFindings });
    expect(reported.map(({ index }) => index)).toEqual(expected);
  },
);
