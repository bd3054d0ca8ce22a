import { describe, expect, test } from "vitest";
import type { HistoryEvent } from "../../../harness/contracts/history.ts";
import { checkNamed, execution, runOf, worker } from "./hand-written.ts";

/** Records that worker 2 is on another host, and that its timestamps may be off by up to `boundMs`. */
const remote = (boundMs: number) =>
  worker(5_000, "clock", { worker: 2, detail: { boundNs: boundMs * 1e6, offsetNs: 123 } });
const found = (events: HistoryEvent[], check: string) => checkNamed(check).check(runOf(events));

/** Worker 1 releases at 500 ms. By its own clock, worker 2 acquires `earlierMs` before that, and releases later. */
const handover = (earlierMs: number) => [
  ...execution({ worker: 1, acquire: [0, 10], effect: [400, 410], ack: [420, 430], release: [500, 510] }),
  ...execution({
    worker: 2,
    job: "j2",
    acquire: [450 - earlierMs, 500 - earlierMs],
    effect: [800, 810],
    ack: [820, 830],
    release: [900, 910],
  }),
];

describe("a remote worker's clock error", () => {
  test("two holders are not reported if they overlap by less than a remote worker's clock error", () => {
    expect(found(handover(30), "exclusion")).toHaveLength(1);
    expect(found([...handover(30), remote(31)], "exclusion")).toEqual([]);
  });

  test("two holders that overlap by more than a remote worker's clock error are reported, with the duration that is certain", () => {
    const [finding] = found([...handover(100), remote(31)], "exclusion");
    expect(finding?.message).toContain("both held k1 for 69 ms");
  });

  test("a remote worker's clock error of zero gives the same findings as a local worker", () => {
    expect(found([...handover(30), remote(0)], "exclusion")).toEqual(found(handover(30), "exclusion"));
  });

  test("a remote worker's clock error does not make fencing tokens appear to decrease", () => {
    const grant = (who: number, job: string, at: number, fencingToken: number) =>
      execution({
        worker: who,
        job,
        acquire: [at, at + 10, { fencingToken, token: job }],
        release: [at + 15, at + 18],
      });
    const events = [...grant(1, "j1", 100, 1), ...grant(2, "j2", 60, 2)];
    expect(found(events, "fencing")).toHaveLength(1);
    expect(found([...events, remote(50)], "fencing")).toEqual([]);
    expect(found([...events, remote(5)], "fencing")).toHaveLength(1);
  });

  test("a remote worker's clock error does not make sequential executions of a job appear concurrent", () => {
    const events = [
      ...execution({ worker: 1, acquire: [0, 10], effect: [400, 410], release: [412, 415], ack: [420, 430] }),
      ...execution({ worker: 2, attempt: 2, acquire: [395, 400], effect: [800, 810], release: [900, 910] }),
    ];
    expect(found(events, "duplicates")[0]?.class).toBe("concurrent");
    expect(found([...events, remote(20)], "duplicates")[0]?.class).toBe("sequential");
  });
});
