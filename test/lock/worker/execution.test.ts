import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import type { AcquireOutcome, ExtendOutcome, Lock, ReleaseOutcome } from "../../../harness/contracts/lock-adapter.ts";
import type { Delivery } from "../../../harness/contracts/queue.ts";
import { createTriggers } from "../../../harness/faults/triggers.ts";
import type { Journal, JournalEntry } from "../../../harness/history/journal.ts";
import type { WorkerAssignment } from "../../../harness/lock/messages.ts";
import {
  executeDeliveredJob,
  type JobExecutionContext,
  startManualRenewal,
} from "../../../harness/lock/worker/execution.ts";

interface Situation {
  grant?: AcquireOutcome;
  release?: ReleaseOutcome;
  latest?: boolean | Error;
  /** The outcomes of successive attempts to acknowledge. The last one repeats. */
  acks?: (true | Error)[];
  plan?: Partial<WorkerAssignment["plan"]>;
  look?: boolean;
  jobFails?: Error;
  loseDuringJob?: boolean;
  capabilities?: object;
  hasReference?: boolean;
}

/**
 * Executes one delivery, or several that arrived together. Returns the steps as `op phase outcome`, with `| written`
 * after each flush. The duration of each acquire is added to `took`, on a fake clock that advances 1 ms per reading.
 */
async function steps(
  situation: Situation,
  { deliveries = 1, took = [] as unknown[], errors = [] as string[] } = {},
): Promise<string[]> {
  const log: string[] = [];
  let atNs = 0;
  const journal: Journal = {
    now: () => ++atNs * 1e6,
    record({ op, phase, outcome, detail, error }: JournalEntry) {
      if (error !== undefined) errors.push(error);
      log.push([op, phase, outcome].filter(Boolean).join(" "));
      if (op === "acquire" && phase !== "invoke") took.push(detail?.tookNs);
    },
    recordJson() {},
    flush: () => log.push("| written"),
    close() {},
  };
  const lock: Lock = {
    capabilities: { renewal: "none", fencing: "none", nodes: 1, client: "none", ...situation.capabilities },
    async acquire() {
      log.push("> acquire");
      return situation.grant ?? { outcome: "granted", token: "t1" };
    },
    async release(_key, _token, { done = false, error } = {}) {
      const how = done ? " done" : error instanceof Error ? `, the job threw: ${error.message}` : "";
      log.push(`> release${how}`);
      return situation.release ?? { outcome: "released" };
    },
    redisKeys: () => [],
    async close() {},
  };
  const acks = [...(situation.acks ?? [true])];
  const delivery: Delivery = {
    id: "1-0",
    job: "j1",
    key: "k1",
    attempt: 1,
    durationUs: 0,
    async look() {
      if (situation.latest instanceof Error) throw situation.latest;
      return situation.latest ?? true;
    },
    async ack() {
      const next = acks.length > 1 ? acks.shift() : acks[0];
      if (next instanceof Error) throw next;
    },
  };
  const holds = new Map<string, AbortController>();
  const tools: JobExecutionContext = {
    lock,
    journal,
    holds,
    reference: situation.hasReference
      ? { sample: (beside) => log.push(`> round trip beside ${beside}`), close() {} }
      : undefined,
    ending: new AbortController().signal,
    triggers: createTriggers(() => {}),
    breach: ({ message }) => log.push(`! ${message}`),
    assignment: {
      plan: { ttlMs: 1_000, visibilityMs: 60_000, ack: "inside", onSkip: "leave", load: {}, ...situation.plan },
      arm: { lock: { name: "my-lock", path: "/my-lock.ts", options: {} }, look: situation.look ?? true },
      worker: 1,
      incarnation: 1,
    } as WorkerAssignment,
    clock: { now: () => 0, change() {}, uninstall() {} },
    witness: {
      forExecution: () => ({
        async record() {
          log.push("> effect");
          return { first: true, accepted: true };
        },
        read: async () => ({ value: 0, version: 0 }),
        write: async () => ({ first: true, accepted: true }),
        writeFenced: async () => ({ first: true, accepted: false }),
      }),
      close() {},
    },
    job: {
      async perform({ witness, signal }) {
        if (situation.loseDuringJob) holds.get("t1")?.abort(new Error("renewal failed"));
        if (situation.jobFails) throw situation.jobFails;
        signal.throwIfAborted();
        await witness.record("e");
      },
    },
  };
  await Promise.all(Array.from({ length: deliveries }, () => executeDeliveredJob(delivery, tools)));
  expect(holds.size).toBe(0);
  return log;
}

const asked = ["deliver ok", "acquire invoke", "| written", "> acquire"];
const granted = [...asked, "acquire ok granted"];
const looked = ["look invoke", "look ok current"];
const effect = ["effect invoke", "| written", "> effect", "effect ok first"];
const released = ["release invoke", "| written", "> release", "release ok released"];
const releasedAfter = (thrown: string) =>
  released.map((step) => (step === "> release" ? `> release, the job threw: ${thrown}` : step));
const releasedDone = ["release invoke", "| written", "> release done", "release ok released"];

test("a worker acquires, checks for redelivery, works, acknowledges and releases, and logs the acquire, side effect and release before sending them", async () => {
  expect(await steps({})).toEqual([...granted, ...looked, ...effect, "ack invoke", "ack ok", ...releasedDone]);
});

test("with retries, a refused worker asks again until the visibility timeout, and then leaves the job", async () => {
  const plan = { visibilityMs: 8, seed: 1, load: { kind: "open", retryAfterMs: 1 } };
  const log = await steps({ grant: { outcome: "refused" }, plan });
  expect(log.filter((step) => step === "> acquire")).toHaveLength(3);
  expect(log.filter((step) => step.startsWith("skip"))).toEqual(["skip info refused"]);
});

test("a worker records the acquire calls of simultaneous jobs in its event journal before it sends the first one", async () => {
  const log = await steps({}, { deliveries: 2 });
  expect(log.slice(0, 6)).toEqual([
    "deliver ok",
    "acquire invoke",
    "deliver ok",
    "acquire invoke",
    "| written",
    "> acquire",
  ]);
});

test("a worker records an acquire's duration, whatever its outcome", async () => {
  const took: unknown[] = [];
  const error = new Error("x");
  for (const outcome of ["granted", "refused", "failed", "indeterminate"] as const)
    await steps({ grant: { outcome, token: "t1", error } as AcquireOutcome }, { took });
  expect(took).toEqual([1e6, 1e6, 1e6, 1e6]);
});

test("with --ack after the lock is released before the job is acknowledged", async () => {
  expect(await steps({ plan: { ack: "after" }, look: false })).toEqual([
    ...granted,
    ...effect,
    ...releasedDone,
    "ack invoke",
    "ack ok",
  ]);
});

test("a job whose lock is refused stays in the queue, or is dropped with --on-skip drop", async () => {
  const grant = { outcome: "refused" } as const;
  const refused = [...asked, "acquire fail refused", "skip info refused"];
  expect(await steps({ grant })).toEqual(refused);
  expect(await steps({ grant, plan: { onSkip: "drop" } })).toEqual([...refused, "skip info dropped"]);
});

test("if a lock refuses a job because that job has already run, the worker acknowledges it, and records a drop only with --on-skip drop", async () => {
  const grant = { outcome: "refused", reason: "done" } as const;
  const done = [...asked, "acquire fail refused", "skip info done"];
  expect(await steps({ grant })).toEqual(done);
  expect(await steps({ grant, acks: [new Error("reset")] })).toEqual([...done, "ack fail"]);
  expect(await steps({ grant, plan: { onSkip: "drop" } })).toEqual([...done, "skip info dropped"]);
});

test("an acquire error is recorded as failed and a timeout as unknown, and the job runs in neither case", async () => {
  const error = new Error("x");
  expect(await steps({ grant: { outcome: "failed", error } })).toEqual([
    ...asked,
    "acquire fail failed",
    "skip info failed",
  ]);
  expect(await steps({ grant: { outcome: "indeterminate", error } })).toContain("acquire info indeterminate");
});

test("if a delivery is stale or cannot be checked, the lock is released without running the job", async () => {
  const notDone = releasedAfter("the job was not done");
  expect(await steps({ latest: false })).toEqual([
    ...granted,
    "look invoke",
    "look ok stale",
    "skip info stale",
    ...notDone,
  ]);
  expect(await steps({ latest: new Error("no answer") })).toEqual([
    ...granted,
    "look invoke",
    "look fail",
    "skip info failed",
    ...notDone,
  ]);
});

test("a worker retries a job's acknowledgement until the queue confirms it", async () => {
  const log = await steps({ acks: [new Error("reset"), true] });
  expect(log.slice(-7)).toEqual(["ack invoke", "ack info", "ack ok", ...releasedDone]);
});

test("a worker does not retry an acknowledgement that the queue rejected permanently, and releases the lock", async () => {
  const gone = Object.assign(new Error("another worker has it"), { code: "DELIVERY_GONE" });
  const inside = await steps({ acks: [gone, true] });
  expect(inside.slice(-6)).toEqual(["ack invoke", "ack fail gone", ...releasedDone]);
  const after = await steps({ acks: [gone, true], plan: { ack: "after" } });
  expect(after.slice(-2)).toEqual(["ack invoke", "ack fail gone"]);
});

test("if a job's acknowledgement is still unconfirmed when the lease ends, the worker records it as unknown and does not release the lock", async () => {
  const log = await steps({ acks: [new Error("reset")], plan: { ttlMs: 12, visibilityMs: 12 } });
  expect(log.at(-1)).toBe("ack info unknown");
  expect(log).not.toContain("> release");
});

test.for([{ renewal: "auto" }, { lease: "own" }])(
  "a worker keeps retrying a job's acknowledgement past the TTL and then releases the lock, if the lock may never expire by itself (%j)",
  async (capabilities) => {
    const acks = [new Error("reset"), new Error("reset"), new Error("reset"), new Error("reset"), true];
    const log = await steps({ acks, capabilities, plan: { ttlMs: 1, visibilityMs: 3 } });
    expect(log.slice(-releasedDone.length - 1)).toEqual(["ack ok", ...releasedDone]);
  },
);

test("a worker acknowledges a finished job even if its lock's lease has expired", async () => {
  const log = await steps({ plan: { ttlMs: 0 } });
  expect(log).toEqual([...granted, ...looked, ...effect, "ack invoke", "ack ok", ...releasedDone]);
});

test("a worker does not acknowledge a job that failed or lost its lock", async () => {
  expect(await steps({ jobFails: new Error("template missing") })).toEqual([
    ...granted,
    ...looked,
    "skip info failed",
    ...releasedAfter("template missing"),
  ]);
  expect(await steps({ loseDuringJob: true })).toEqual([
    ...granted,
    ...looked,
    "skip info lost",
    ...releasedAfter("renewal failed"),
  ]);
});

test.each([
  [{ outcome: "not-owner" }, "release fail not-owner"],
  [{ outcome: "failed", error: new Error("x") }, "release fail failed"],
  [{ outcome: "unknown", error: new Error("x") }, "release info unknown"],
] as const)("a worker records the release result %o in its event journal", async (release, expected) => {
  expect((await steps({ release })).at(-1)).toBe(expected);
});

test.each([true, undefined, null, { outcome: "ok" }, { outcome: "granted" }])(
  "a lock whose acquire() returns the invalid value %j gets an error that names its file and the expected result",
  async (grant) => {
    const log = await steps({ grant: (async () => grant)() as never });
    expect(log.find((line) => line.startsWith("!"))).toMatch(
      /^! acquire\(\) in \/my-lock\.ts returned .*; (it must return|a granted result must have)/,
    );
    expect(log).not.toContain("> effect");
  },
);

/**
 * Starts renewing every 100 ms with a TTL of 250 ms. `extend` returns the given outcomes in order, and then repeats the
 * last one.
 */
function renewing(...outcomes: (ExtendOutcome | Promise<ExtendOutcome>)[]) {
  const log: string[] = [];
  const start = Date.now();
  let calls = 0;
  const renewal = startManualRenewal({
    lock: {
      extend: async () => {
        calls += 1;
        return outcomes[Math.min(calls, outcomes.length) - 1]!;
      },
    } as unknown as Lock,
    path: "/my-lock.ts",
    breach: ({ message }) => log.push(message),
    key: "k",
    token: "t",
    ttlMs: 250,
    everyMs: 100,
    leasedAtNs: 0,
    nowNs: () => (Date.now() - start) * 1e6,
    wallMs: () => 7,
    record: ({ op, phase, outcome }) => log.push(`${Date.now() - start} ${op} ${phase}${outcome ? ` ${outcome}` : ""}`),
    onLost: (reason) => log.push(`${Date.now() - start} lost: ${reason}`),
  });
  return { log, renewal };
}

const extended: ExtendOutcome = { outcome: "extended" };
const failed: ExtendOutcome = { outcome: "failed", error: new Error("no") };

describe("a manually renewed lock", () => {
  beforeEach(() => void vi.useFakeTimers());
  afterEach(() => void vi.useRealTimers());

  test("a manually renewed lock is renewed periodically until stopped", async () => {
    const { log, renewal } = renewing(extended);
    await vi.advanceTimersByTimeAsync(350);
    renewal.stop();
    await vi.advanceTimersByTimeAsync(1_000);
    expect(log).toEqual([
      "100 extend invoke",
      "100 extend ok extended",
      "200 extend invoke",
      "200 extend ok extended",
      "300 extend invoke",
      "300 extend ok extended",
    ]);
  });

  test("a manually renewed lock is lost immediately if extend returns not-owner", async () => {
    const { log } = renewing(extended, { outcome: "not-owner" });
    await vi.advanceTimersByTimeAsync(2_000);
    expect(log.slice(-2)).toEqual(["200 extend fail not-owner", "200 lost: this worker no longer owns the key"]);
  });

  test("a manually renewed lock retries a failed renewal at the next interval", async () => {
    const { log, renewal } = renewing(failed, extended);
    await vi.advanceTimersByTimeAsync(400);
    renewal.stop();
    expect(log.slice(0, 4)).toEqual([
      "100 extend invoke",
      "100 extend fail failed",
      "200 extend invoke",
      "200 extend ok extended",
    ]);
    expect(log.join()).not.toContain("lost");
  });

  test("a manually renewed lock is lost one TTL after the last successful extend was called", async () => {
    const { log } = renewing(extended, { outcome: "unknown", error: new Error("no answer") });
    await vi.advanceTimersByTimeAsync(2_000);
    expect(log.at(-1)).toBe("350 lost: not renewed before its lease ended");
    expect(log).toContain("200 extend info unknown");
  });

  test("a manually renewed lock is lost at the end of its lease, even while an extend hangs", async () => {
    const { log } = renewing(new Promise<ExtendOutcome>(() => {}));
    await vi.advanceTimersByTimeAsync(2_000);
    expect(log).toEqual(["100 extend invoke", "250 lost: not renewed before its lease ended"]);
  });
});

test.each([
  [{ outcome: "released", error: undefined }, []],
  [{ outcome: "not-owner", error: null }, []],
  [{ outcome: "failed", error: new Error("down") }, ["down"]],
  [{ outcome: "unknown", error: undefined }, ["undefined"]],
])(
  "a worker records an error only for a release that failed or has an unknown outcome (%o: %j)",
  async (release, recorded) => {
    const errors = [];
    await steps({ release }, { errors });
    expect(errors).toEqual(recorded);
  },
);

test("the PING that lock latency is compared with is sent only after the lock call has returned", async () => {
  const all = await steps({ hasReference: true });
  const calls = all.filter((step) => /^(> (acquire|release|round)|(acquire|release|look) ok)/.test(step));
  expect(calls).toEqual([
    "> acquire",
    "acquire ok granted",
    "look ok current",
    "> round trip beside acquire",
    "> release done",
    "release ok released",
    "> round trip beside release",
  ]);
});
