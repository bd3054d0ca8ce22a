import { describe, expect, test } from "vitest";
import { createLockOperationDetector } from "../../harness/jobs/infer/lock-traffic.ts";
import { sha1 } from "../../harness/jobs/infer/script-names.ts";
import { CALM, judgeStories, mark, trialOf } from "./judge-stories.ts";

describe("a Redis command on a lock whose lease has expired", () => {
  const RELEASE = "call('del')";
  const grant = "0 1 a SET lock 7f3a9c2e NX PX 500";

  /**
   * Returns the lock operations that are detected in these commands, each written as `ms worker connection command`.
   */
  function readSteps(lines: string[]) {
    const read = createLockOperationDetector();
    return lines.flatMap((line) => {
      const [ms, worker, client = "", ...words] = line.split(" ");
      return read({ serverMs: Number(ms), db: 0, worker: Number(worker), client, words });
    });
  }

  function readLateSteps(...lines: string[]): string[] {
    return readSteps(lines)
      .map(({ step }) => step)
      .filter((step) => step === "too late" || step === "found expired");
  }

  test.each([
    [grant, "600 1 a DEL lock", "601 1 a DEL lock"],
    [grant, "550 2 b SET lock b NX PX 500", "600 1 a DEL lock"],
    [grant, "550 1 c SET lock b NX PX 500", `600 1 a EVAL ${RELEASE} 1 lock 7f3a9c2e`],
    [grant, `1 2 b SCRIPT LOAD ${RELEASE}`, `5000 1 a EVALSHA ${sha1(RELEASE)} 1 lock 7f3a9c2e`],
    ["0 0 a SET lock t NX PX 500", "600 1 a DEL lock"],
  ])("counts as a late release if it is meant to release that expired lock (commands: %s, %s)", (...lines) => {
    expect(readLateSteps(...lines)).toEqual(["too late"]);
  });

  test.each([
    ["a release in time", [grant, "400 1 a DEL lock", "600 1 a DEL lock"]],
    ["a renewed lock", [grant, "400 1 a PEXPIRE lock 500", "600 1 a DEL lock"]],
    ["another worker", [grant, "600 2 b DEL lock"]],
    ["a key of the producer", ["0 0 p SET lock t NX PX 500", "600 1 a DEL lock"]],
    ["a leader that tries to renew", [grant, "600 1 a EVAL call('pexpire') 1 lock 7f3a9c2e"]],
    ["a counter", [grant, "1 1 a INCR lock", "600 1 a DEL lock"]],
    ["a look at a plain claim", ["0 1 a SET lock 1 NX PX 500", "600 1 a GET lock"]],
    [
      "the script that acquires",
      [`0 1 a EVAL ${RELEASE} 1 lock t`, "0 1 lua SET lock t NX PX 500", `600 1 a EVAL ${RELEASE} 1 lock t`],
    ],
  ])("does not count as a late release in this case: %s", (_, lines) => {
    expect(readLateSteps(...lines)).toEqual([]);
  });

  test("counts as finding the lock expired if it is the former holder's GET", () => {
    expect(readLateSteps(grant, "600 1 a GET lock")).toEqual(["found expired"]);
  });

  test.each([
    [true, "only the holder reads the key", [grant]],
    [false, "it is read before it is acquired", ["0 1 a GET lock", grant]],
    [false, "others read it", [grant, "10 2 b GET lock"]],
    [false, "the holder polls it", [grant, "10 1 a GET lock"]],
    [false, "the read confirms a new grant", [grant, "599 1 a SET lock 8e4b0d3f NX PX 500"]],
  ])(
    "counts as an owner token check only if it is the holder's sole GET of the key (%s if %s)",
    (checked, _, lines) => {
      expect(readSteps([...lines, "600 1 a GET lock"]).at(-1)).toMatchObject({ step: "found expired", checked });
    },
  );
});

/** Returns the story of job `n`, which starts at `n` times 10 s and takes a lock with a 1 s lease. */
function job(n: number, key: string, end?: string, tookMs = 2_000, ender = 1): string {
  const [startMs, endMs] = [n * 10_000, n * 10_000 + tookMs];
  return `
    ${startMs} 0 adds ${n}
    ${startMs} 1 locks ${key} 1000
    ${endMs} 1 does ${n}
    ${end ? `${endMs} ${ender} ${end} ${key}` : ""}`;
}
const overrun = job(1, "index", "unlocks-late");
const thrice = (key: string, end?: string) => [1, 2, 3].map((n) => job(n, key, end)).join("");

test("a lease that expires during a job fails a fault-free run, and the report says that it assumed the key is a job lock", () => {
  const { status, findings, assumptions } = judgeStories([
    `
      ${overrun}
      11100 2 locks index 1000
      11200 2 unlocks index`,
  ]);
  expect(status).toBe("failed");
  expect(findings).toMatchObject([{ property: "ownership", class: "lock too short", fault: null }]);
  expect(findings[0]?.message).toBe(
    "The lock index expired after 1 s, while worker 1 was still working. It tried to release it 1 s later. Meanwhile, worker 2 had acquired the lock. There was no fault.",
  );
  expect(assumptions).toMatchObject([{ override: "--assume no-job-lock=index" }]);
  expect(judgeStories([overrun], { assume: { "job-lock=index": false } }).status).toBe("passed");
});

test.each([
  ["it always expires", thrice("index", "unlocks-late")],
  ["it has neither a token nor a telling name", thrice("busy", "deletes-late")],
  ["its client compares the token", thrice("lock", "looks-late")],
  ["its holder knows the time, and leaves it alone", job(1, "lock", "deletes", 10) + job(2, "lock")],
  ["the job takes ten times the lease", job(1, "index", "unlocks-late", 10_000)],
])("a lock that expires during its job is reported as too short even if %s", (_, story) => {
  expect(judgeStories([story]).classes).toEqual(["lock too short"]);
});

test.each([
  ["the claim of a tick, a rate limit or a dedupe key", thrice("cron:lock")],
  ["a claim that is given back after a rare error", thrice("lock") + job(4, "lock", "deletes-late")],
  ["a cache entry that is invalidated", job(1, "price", "deletes-late")],
  ["the key of a waiting job", job(1, "lock", "deletes", 10, 2) + job(2, "lock", "deletes-late")],
  [
    "a claim that is given back at the shutdown",
    `
      ${job(1, "lock", undefined, 10)} 20000 1 is stopping
      20001 1 unlocks-late lock`,
  ],
  ["a claim that is read at the next tick", `${job(1, "lock")} 20000 1 looks-late lock`],
  ["a lock of the queue", job(1, "unacked_mutex", "unlocks-late")],
])("a key may expire without failing the run if it is %s", (_, story) => {
  expect(judgeStories([story]).status).toBe("passed");
});

test.each([
  ["unknown", "12000 0 stalls 990"],
  ["failed", "12000 0 stalls 900"],
  [
    "failed",
    `
      12000 0 stalls 990
      ${mark(12_000, "waited", { waitedMs: 990, byWorkerMs: [5, 0] })}`,
  ],
  ["unknown", mark(10_900, "waited", { waitedMs: 400, byWorkerMs: [400, 0] })],
  ["unknown", mark(10_900, "waited", { waitedMs: 400 })],
  ["failed", mark(10_900, "waited", { waitedMs: 400, byWorkerMs: [300, 400] })],
])(
  "a lease that expires during a job gives UNKNOWN instead of FAILED if machine load can explain it (%s for the load events %s)",
  (status, stall) => {
    expect(judgeStories([`${overrun}\n${stall}`]).status).toBe(status);
  },
);

test("a lease that expires during a job is a violation before a fault, tolerated during the fault, and a warning afterwards", () => {
  const judge = (story: string) =>
    judgeStories([
      CALM,
      `
        ${trialOf("redis-restart", "node:1")}
        ${story}`,
    ]);
  expect(
    judge(`
      10 1 locks index 100
      800 1 unlocks-late index`).classes,
  ).toEqual(["lock too short"]);
  expect(
    judge(`
      10 1 locks index 100
      950 1 unlocks-late index`),
  ).toMatchObject({ classes: [], warnings: [] });
  expect(judge(overrun)).toMatchObject({ classes: [], warnings: [expect.stringContaining("index expired")] });
});

test.each([
  ["failed", "compares-late", ["a", "b", "c"]],
  ["passed", "compares-late", ["a", "a", "a"]],
  ["passed", "looks-late", ["a", "b", "c"]],
])(
  "a lease that expires after the job's side effect fails the run only if the release compares a unique token (%s for '%s' with the tokens %j)",
  (status, end, tokens) => {
    const jobs = tokens.map((token, index) => {
      const n = index + 1;
      return `
        ${n}0000 0 adds ${n}
        ${n}0000 1 locks lock 500 ${token}
        ${n}0010 1 does ${n}
        ${n}5000 1 ${end} lock`;
    });
    expect(judgeStories([jobs.join("\n")]).status).toBe(status);
  },
);

test("an expired key that does not look like a lock gets only a warning if its writer also holds a real lock", () => {
  const under = (key: string, holder = 1) =>
    [1, 2, 3]
      .map(
        (n) => `
          ${n}0000 ${holder} locks mutex 5000
          ${job(n, key, "deletes-late")}
          ${n}2001 ${holder} unlocks mutex`,
      )
      .join("\n");
  expect(judgeStories([under("throttle")])).toMatchObject({
    status: "passed",
    warnings: [expect.stringContaining("--assume 'job-lock=throttle'")],
  });
  expect(judgeStories([under("throttle")], { assume: { "job-lock=throttle": true } }).status).toBe("failed");
  expect(judgeStories([under("throttle", 2)]).status).toBe("failed");
  expect(judgeStories([under("lock")]).status).toBe("failed");
});

test("the warning for releasing a lock with a plain DEL says that the release lacks an atomic check", () => {
  expect(judgeStories([job(1, "lock", "deletes", 10)]).warnings).toEqual([
    expect.stringContaining("without an atomic check"),
  ]);
});
