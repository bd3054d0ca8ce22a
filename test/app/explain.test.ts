import { describe, expect, test } from "vitest";
import { assembleAppResult } from "../../harness/jobs/result/assemble-result.ts";
import { plan } from "../fixtures/results/app-result.ts";
import { CALM, judgeStories, mark } from "./judge-stories.ts";
import { roundOf } from "./story.ts";

const oneByOne = { work: { from: "bullmq", queue: "mail", data: "{}", jobs: 2, perSecond: 1 } };
const calmStory = `
  1 0 adds 1
  2 1 locks lock:1 1000
  3 1 does 1
  4 1 unlocks lock:1`;
const ended = (story: string, end = "drained") =>
  `
    0 0 mark step {"name":"crash"}
    ${story}
    90000 0 mark healed
    90001 0 mark ${end}`;

/**
 * Judges a baseline round, followed by a round with faults if `story` is given.
 * A story without a `trials` mark is read as a history from an older release.
 */
function judge(story: string | undefined, stated = {}, calm = calmStory) {
  const end = story?.includes("mark stuck") ? "gave-up" : "drained";
  const rounds = [roundOf(1, ended(calm)), ...(story === undefined ? [] : [roundOf(2, ended(story, end))])];
  const meta = { faults: [], replay: "npx harness app --bail -- w", replayAll: "npx harness app -- w" };
  const judgement = assembleAppResult({ plan: { ...plan, ...oneByOne, ...stated }, armRounds: rounds, meta });
  const states = Object.fromEntries(judgement.properties.map(({ name, state }) => [name, state]));
  return { ...judgement, states, verdict: judgement.status, first: judgement.findings[0] };
}

const lockOf7 = `
  1 0 adds 7
  100 1 locks lock:7 1000`;
const takeOver = `
  1200 2 locks lock:7 1000
  1250 2 does 7
  1260 2 unlocks lock:7`;
const paused = `
  ${lockOf7}
  110 0 fault worker-stop worker:1 3890
  ${takeOver}
  4010 1 does 7`;
const killed = `
  ${lockOf7}
  150 1 does 7
  160 0 fault worker-kill worker:1
  160 1 is killed
  ${takeOver}`;
const toldToEnd = `
  ${lockOf7}
  110 0 fault worker-terminate worker:1
  110 1 is stopping
  ${takeOver}
  3000 1 does 7
  3100 1 is exited`;
const popped = `
  1 0 adds 7
  1 0 adds 8
  100 1 BLPOP waiting 0 -> waiting 7
  200 2 BLPOP waiting 0 -> waiting 8
  300 2 does 8`;

describe("stopping a worker with SIGTERM, as a deploy does", () => {
  const told = `
    ${lockOf7}
    110 0 fault worker-terminate worker:1
    110 1 is stopping`;

  test("gives a warning if the worker exits while holding its job's lock", () => {
    expect(
      judge(`
        ${told}
        111 1 is exited
        ${takeOver}`).warnings,
    ).toEqual([expect.stringMatching(/^A deploy interrupts a job: worker 1 got SIGTERM, and ended at once.*lock:7/)]);
    expect(
      judge(`
        ${told}
        500 1 does 7
        510 1 unlocks lock:7
        520 1 is exited`).warnings,
    ).toEqual([]);
  });

  test.each([
    [
      `
        111 1 is exited {"signal":"SIGTERM"}
        900 2 does 7`,
      1,
    ],
    [
      `
        111 1 is exited {"code":0}
        900 2 does 7`,
      0,
    ],
    [
      `
        500 1 does 7
        510 1 is exited {"signal":"SIGTERM"}`,
      0,
    ],
  ])(
    "gives a warning for a job without a lock only if the signal kills the worker mid-job (events '%s': %i warnings)",
    (end, warnings) => {
      const aimed = '110 0 mark aimed {"fault":"f110","heldSinceNs":1e8,"inJob":true}';
      const story = `
        1 0 adds 7
        110 0 fault worker-terminate worker:1
        ${aimed}
        110 1 is stopping
        ${end}`;
      expect(judge(story).warnings).toHaveLength(warnings);
    },
  );

  test.each([
    ["is exited", "violated"],
    ['is killed {"ignoredSigterm":true}', "held"],
  ])(
    "violates at-least-once if its job runs again, unless the worker had to be killed (worker %s: %s)",
    (end, state) => {
      const { states } = judge(
        `
          ${told}
          150 1 does 7
          900 1 ${end}
          ${takeOver}`,
        { guarantee: "at-least-once" },
      );
      expect(states["at least once"]).toBe(state);
    },
  );
});

describe("a job that ran twice", () => {
  test.each([
    [90, "worker stood still"],
    [undefined, "lock too short"],
  ])(
    "is blamed on a pause that began after the lease only if the worker's replies were held before (since %s ms)",
    (heldMs, cause) => {
      const aimed = JSON.stringify({ fault: "f1200", heldSinceNs: heldMs && heldMs * 1e6 });
      const story = `
        ${lockOf7}
        1200 0 fault worker-stop worker:1 2800
        1200 0 mark aimed ${aimed}
        ${takeOver}
        4010 1 does 7`;
      expect(judge(story).first.class).toBe(cause);
    },
  );

  test("is reported after a worker pause with a timeline of both acquires, the lease's end, the pause and both side effects", () => {
    const { first, jobs, takeOvers } = judge(paused);
    expect(jobs).toMatchObject({ expected: 1, done: 1, twice: 1, most: 2, lost: 0 });
    expect(takeOvers).toBe(1);
    expect(first).toMatchObject({
      check: "duplicates",
      class: "worker stood still",
      message:
        "Worker 2 did job 7, and worker 1 did it again 2.76 s later. The test paused worker 1 for 3.89 s. The lock lock:7 (1 s) of worker 1 expired, and worker 2 acquired it.",
    });
    expect(first?.evidence.map(({ op }) => op).join(" ")).toBe(
      "acquire fault trace acquire effect release fault effect",
    );
    expect(first?.evidence[0]).toMatchObject({ promiseEndsAtNs: 1100e6 });
  });

  test.each([
    ["worker ended", killed],
    ["renewal stopped", toldToEnd],
    [
      "server away",
      `
        ${lockOf7}
        110 0 fault redis-pause node:1 1050
        150 1 does 7
        ${takeOver}`,
    ],
    // The reply that the partition delayed arrived long before the lease expired, so the partition is not the cause.
    [
      "server away",
      `
        ${lockOf7}
        105 0 fault partition client:1 300
        110 0 fault redis-pause node:1 1050
        450 1 does 7
        ${takeOver}`,
    ],
    [
      "lock too short",
      `
        ${lockOf7}
        20 0 fault worker-kill worker:3
        ${takeOver}
        1300 1 does 7`,
    ],
    [
      "lock removed by another",
      `
        ${lockOf7}
        150 1 does 7
        160 3 deletes lock:7
        ${takeOver}`,
    ],
    [
      "new key",
      `
        ${lockOf7}
        110 0 fault worker-stop worker:1 3890
        1200 2 locks lock:7 1000
        1250 2 does 7 a
        4010 1 does 7 b`,
    ],
    [
      "worker ended",
      `
        ${popped}
        150 1 does 7
        160 0 fault worker-kill worker:1
        900 2 BLPOP waiting 0 -> waiting 7
        950 2 does 7`,
    ],
  ])("is attributed to the cause that the recorded events prove: %s", (name, story) => {
    expect(judge(story).first).toMatchObject({ check: "duplicates", class: name });
  });

  test("is not blamed on a fault that hit an uninvolved worker", () => {
    const { first } = judge(`
      1 0 adds 7
      100 1 does 7
      150 0 fault worker-kill worker:3
      200 2 does 7`);
    expect(first).toMatchObject({
      class: "unexplained",
      message: "Worker 1 did job 7, and worker 2 did it again 100 ms later.",
    });
  });

  test("is reported after a check-then-act race with each worker's read, side effect and write", () => {
    const { first } = judge(`
      1 0 adds 7
      100 1 GET answer:7 -> nil
      110 0 fault worker-stop worker:1 3000
      2100 2 GET answer:7 -> nil
      2150 2 does 7
      2160 2 SET answer:7 done EX 60
      3150 1 does 7
      3160 1 SET answer:7 done EX 60`);
    const shown = first?.evidence
      .filter(({ op }) => op !== "fault")
      .map(({ worker, op, detail }) => `${worker} ${detail?.command ?? op}`);
    expect(shown).toEqual(["1 GET", "2 GET", "2 effect", "2 SET", "1 effect", "1 SET"]);
  });

  const baseline = `
    1 0 adds a1
    1 0 LPUSH waiting a1 -> :1
    2 1 RPOP waiting -> a1
    3 1 SET seen:a1 1 NX
    4 1 does a1`;
  const taken = `
    1 0 adds a7
    1 0 LPUSH waiting a7 -> :1
    3 1 RPOP waiting -> a7`;

  test.each([
    [
      "a second push",
      `
        ${taken}
        4 0 LPUSH waiting a7 -> :1
        4 1 SET seen:a7 1 NX
        5 1 does a7
        6 2 does a7`,
      "no further command",
      ["LPUSH"],
    ],
    [
      "a refused claim",
      `
        ${taken}
        4 1 SET seen:a7 1 NX -> nil
        5 1 does a7
        6 2 does a7`,
      "Its SET seen:",
      ["SET"],
    ],
    [
      "a missing claim",
      `
        ${taken}
        5 1 does a7
        6 2 does a7`,
      "goes on with SET",
      [],
    ],
  ])("is contrasted with a job of the baseline: %s", (_, story, contrast, marked) => {
    const { first } = judge(story, {}, baseline);
    expect(first.contrast).toContain(contrast);
    const differing = first.evidence.filter(({ note }) => note === "the first difference");
    expect(differing.map(({ detail }) => detail.command)).toEqual(marked);
  });

  test("is traced back to an earlier BullMQ job that lost its lock and enqueued it twice", () => {
    const take = 'EVALSHA moveToActive 1 bull:orders:wait -> data {"order":"a7"} 19';
    const add = 'EVALSHA addStandardJob 1 bull:receipts:wait {"order":"a7"} -> 3';
    const receipt = 'EVALSHA moveToActive 1 bull:receipts:wait -> data {"order":"a7"} 3';
    const story = `
      100 1 locks bull:orders:18:lock 1000
      101 1 locks bull:orders:19:lock 1000
      101 1 ${take}
      110 0 fault worker-stop worker:1 3000
      1200 2 locks bull:orders:19:lock 1000
      1200 2 ${take}
      1240 2 ${add}
      1250 3 ${receipt}
      1260 3 does a7 receipt-3
      3150 1 ${add}
      3160 3 ${receipt}
      3170 3 does a7 receipt-4`;
    const calm = calmStory.replaceAll("lock:1", "bull:orders:1:lock");
    const { first } = judge(story, {}, calm);
    expect(first?.message).toContain(
      "The lock bull:orders:19:lock (1 s) of worker 1 expired, and worker 2 acquired it.",
    );
    expect(first.evidence.filter(({ detail }) => detail?.args?.[0] === "addStandardJob")).toHaveLength(2);
  });

  test("is harmless if both runs sent the same Idempotency-Key", () => {
    expect(judge(paused.replaceAll("does 7", "does 7 key-7"))).toMatchObject({
      verdict: "passed",
      jobs: { twice: 0, harmless: 1 },
    });
  });

  test("fails a fault-free run, unless every job appears twice, which suggests that the effect pattern matches two lines per job", () => {
    expect(
      judge(
        undefined,
        {},
        `
          1 1 does 6
          2 1 does 7
          50 1 does 7`,
      ).first?.class,
    ).toBe("without any fault");
    expect(
      judge(
        undefined,
        {},
        `
          1 1 does 6
          2 1 does 6
          3 2 does 7
          4 2 does 7`,
      ).verdict,
    ).toBe("unknown");
  });

  test("gives UNKNOWN if its lock expired while the machine was stalled", () => {
    const calm = `
      ${calmStory}
      ${lockOf7}
      ${takeOver}
      1300 1 does 7`;
    expect(judge(undefined, {}, calm).verdict).toBe("failed");
    expect(
      judge(
        undefined,
        {},
        `
          ${calm}
          1100 0 stalls 900`,
      ).verdict,
    ).toBe("unknown");
    const waited = '1000 0 mark waited {"waitedMs":600}';
    expect(
      judge(
        undefined,
        {},
        `
          ${calm}
          ${waited}`,
      ).verdict,
    ).toBe("unknown");
    expect(
      judge(
        undefined,
        {},
        `
          ${calm}
          ${waited.replace("600", "300")}`,
      ).verdict,
    ).toBe("failed");
  });
});

// A decoy has the symptom of a well-known mistake, but another cause. Its class names the rule that fired, and no rule
// has a fix for it.
test.each([
  [
    "renewed too rarely",
    `
      ${lockOf7}
      150 1 renews lock:7 1000
      ${takeOver}
      1300 1 does 7`,
    "lock too short",
  ],
  [
    "an atomic release with a shared token",
    `
      1 0 adds 7
      100 1 locks lock:7 1000 t
      150 1 does 7
      155 3 locks lock:8 1000 t
      160 3 unlocks lock:7
      ${takeOver}`,
    "unexplained",
  ],
  [
    "renewed after SIGTERM, but too rarely",
    `
      ${toldToEnd}
      150 1 renews lock:7 1000`,
    "lock too short",
  ],
  [
    "redelivered, and then skipped",
    `
      ${popped}
      110 0 fault worker-kill worker:1
      110 1 is killed
      900 2 BLPOP waiting 0 -> waiting 7`,
    "no effect",
  ],
])("decoy: %s", (_, story, name) => {
  const { first } = judge(story);
  const general = first.check === "duplicates" ? expect.stringMatching(/^Make the job idempotent/) : undefined;
  expect([first.class, first.fix]).toEqual([name, general]);
});

test.each([
  [
    "Renew the lease well before",
    `
      ${lockOf7}
      ${takeOver}
      1300 1 does 7`,
  ],
  ["Renew the locks until", toldToEnd],
  [
    "Compare and delete",
    `
      ${lockOf7}
      150 1 does 7
      160 3 deletes lock:7
      ${takeOver}`,
  ],
  [
    "Compare and delete",
    `
      1 0 adds 7
      2 1 does 7
      20 1 locks lock:9 10
      40 2 locks lock:9 1000
      50 1 deletes lock:9`,
  ],
])("the advice '%s' is given if the recorded events show its cause", (advice, story) => {
  expect(judge(story).first.fix).toContain(advice);
});

describe("checking a queue's delivery guarantee against recorded events", () => {
  const lostByKill = `
    ${popped}
    110 0 fault worker-kill worker:1
    110 1 is killed`;
  const lostByStop = `
    ${popped}
    110 0 fault worker-terminate worker:1
    110 1 is stopping`;
  test.each([
    ["exactly-once", "a repeat after a kill", killed, "failed"],
    ["at-least-once", "a repeat after a kill", killed, "passed"],
    ["at-most-once", "a repeat after a kill", killed, "failed"],
    ["at-least-once", "a repeat after a graceful stop", toldToEnd, "failed"],
    [
      "at-least-once",
      "a graceful stop beside another fault",
      `
        ${toldToEnd}
        5 0 fault worker-kill worker:3`,
      "failed",
    ],
    [
      "at-least-once",
      "a repeat before the fault",
      `
        1 0 adds 7
        2 1 does 7
        3 2 does 7
        9 0 fault worker-kill worker:3`,
      "failed",
    ],
    ["exactly-once", "a loss after a kill", lostByKill, "failed"],
    ["at-least-once", "a loss after a kill", lostByKill, "failed"],
    ["at-most-once", "a loss after a kill", lostByKill, "passed"],
    ["at-most-once", "a loss after a graceful stop", lostByStop, "failed"],
  ])("gives the expected verdict for %s and %s", (guarantee, _, story, verdict) => {
    const judgement = judge(story, { guarantee });
    expect(judgement.verdict).toBe(verdict);
    expect(judgement.limits).toHaveLength(verdict === "passed" ? 1 : 0);
  });

  test("names a lost job together with the command that dequeued it", () => {
    expect(judge(lostByKill).first).toMatchObject({
      class: "never done",
      message:
        "Job 7 was accepted and never done. Worker 1 sent BLPOP waiting 0 for job 7. The test killed worker 1. No other worker picked up the job.",
    });
  });

  test("notes that a killed worker may have done a lost job without logging it, unless the worker never received the job", () => {
    const skipped = `
      ${lostByKill}
      900 2 BLPOP waiting 0 -> waiting 7`;
    const results = [
      judge(skipped),
      judge(`
        ${skipped}
        109 0 mark aimed {"fault":"f110","heldSinceNs":99e6}`),
      judge(skipped, { effects: { in: "requests", identity: { in: "path" } } }),
    ];
    expect(results.map(({ verdict }) => verdict)).toEqual(["failed", "failed", "failed"]);
    expect(results.map(({ first }) => first.message.includes("without being logged"))).toEqual([true, false, false]);
  });

  test("tolerates a duplicate job after a failover loses writes, unless the user chose the failover with --faults", () => {
    const story = `
      1 0 adds 7
      2 1 does 7
      5 0 fault redis-failover node:1 10
      30 2 does 7`;
    expect(judge(story)).toMatchObject({
      verdict: "passed",
      limits: [{ message: expect.stringContaining("lost writes") }],
    });
    const given = [roundOf(1, calmStory), roundOf(2, ended(story).replace("crash", "trouble"))];
    expect(assembleAppResult({ plan: { ...plan, ...oneByOne }, armRounds: given, meta: { faults: [] } }).status).toBe(
      "failed",
    );
  });

  test.each([
    [
      "before the second effect",
      `
        5 0 fault redis-failover node:1 10
        30 2 does 7`,
      "passed",
    ],
    [
      "after it",
      `
        30 2 does 7
        31 0 fault redis-failover node:1 10`,
      "failed",
    ],
  ])("tolerates a duplicate job only if Redis lost writes earlier (writes lost %s)", (_, rest, verdict) => {
    expect(
      judge(`
        1 0 adds 7
        2 1 does 7
        ${rest}`).verdict,
    ).toBe(verdict);
  });

  test("gives UNKNOWN if there are more distinct side effects than jobs", () => {
    expect(
      judge(`
        1 0 adds 7
        1 0 fault worker-kill worker:3
        2 1 does 7,a
        3 2 does 7,b`).verdict,
    ).toBe("unknown");
  });
});

describe("checking recovery in a history that an earlier Holdfast release recorded", () => {
  const stuck = (detail: object) =>
    `50000 0 mark stuck ${JSON.stringify({ boundMs: 30_000, isSilent: false, workers: [], keys: [], jobs: 0, names: [], left: [], ...detail })}`;
  const helped = (by: string) => `60000 0 mark retried {"by":"${by}","hasHelped":true}`;
  const outage = `
    1 0 adds 7
    2 1 does 7
    100 0 fault refuse node:1 9000
    200 0 adds 8`;
  const waits = stuck({ jobs: 1, names: ["8"], left: ["waiting"] });

  test("reports how the program behaved during the fault, and when it resumed work", () => {
    const { verdict, outcomes } = judge(`
      ${outage}
      10600 2 does 8`);
    expect(verdict).toBe("passed");
    expect(outcomes).toMatchObject([{ name: "refuse", did: "hung", recoveredAfterMs: 1500 }]);
    expect(
      judge(`
        ${outage}
        5000 1 answers 503 2
        9200 1 answers 200 4
        9200 2 does 8`).outcomes,
    ).toMatchObject([{ did: "returned errors", requests: { statuses: { 200: 1, 503: 1 }, p50Ms: 4 } }]);
  });

  test("attributes a slow response to the fault on its own worker, not to a concurrent fault on another", () => {
    const faults = `
      100 0 fault worker-stop worker:2 6000
      200 0 fault partition client:1 6000`;
    const answers = `
      1000 3 answers 200 4
      5300 2 answers 200 5000
      7000 1 answers 200 4`;
    expect(
      judge(`
        ${faults}
        ${answers}`).outcomes.map(({ requests }) => requests.p99Ms),
    ).toEqual([5000, 4]);
  });

  test("includes the fault during which a lost job was queued in that job's timeline", () => {
    const story = `
      1 0 adds 7
      2 1 does 7
      50 0 adds 8
      50 0 LPUSH waiting 8
      100 0 fault refuse node:1 5000
      6000 2 BRPOP waiting 1 -> waiting 8`;
    expect(judge(story).first.evidence.map(({ op }) => op)).toContain("fault");
  });

  test("blames stuck processes if restarted workers resume work, and stuck data if they do not", () => {
    const silent = stuck({ isSilent: true, jobs: 1, names: ["8"], left: ["waiting"] });
    expect(
      judge(`
        ${outage}
        ${silent}
        55000 1.2 does 8
        ${helped("restarted")}`),
    ).toMatchObject({
      first: {
        class: "stuck process",
        message:
          "The test closed and refused connections for 9 s. For 30 s afterwards, no new work was done, and work was stuck in waiting. Restarted workers resumed work, so the old processes were stuck, or slower than --recover-within allows.",
      },
      outcomes: [{ did: "hung", recoveredAfterMs: null }],
    });
    expect(
      judge(`
        ${outage}
        ${waits}
        ${helped("restarted").replace("true", "false")}`),
    ).toMatchObject({
      first: { class: "stuck data" },
      jobs: { lost: 0, unfinished: 1 },
    });
  });

  test("blames a failover for stuck workers only if Redis keeps rejecting their writes as READONLY", () => {
    const story = `
      1 0 adds 7
      2 1 does 7
      100 0 fault managed-failover client:1
      ${stuck({ isSilent: true })}
      ${helped("restarted")}`;
    const classWith = (atMs: number) =>
      judge(`
        ${story}
        ${atMs} 1 is refused {"command":"EVAL","text":"READONLY replica"}`).first?.class;
    expect([200, 20_000, 49_000].map(classWith)).toEqual([
      "stuck process",
      "stays on the replica",
      "stays on the replica",
    ]);
  });

  test.each(["READONLY replica", "NOSCRIPT No matching script"])("a log line that quotes %s is not a cause", (text) => {
    const story = `
      1 0 adds 7
      2 1 does 7
      100 0 fault managed-failover client:1
      ${stuck({ isSilent: true })}
      ${helped("restarted")}`;
    expect(
      judge(`
        ${story}
        20000 1 is error {"text":"last error: ${text}"}`).first.class,
    ).toBe("stuck process");
  });

  test("blames a lock without a TTL if its holder was killed", () => {
    const story = `
      ${outage}
      300 1 locks lock:8
      310 0 fault worker-kill worker:1
      310 1 is killed
      ${stuck({ keys: ["lock:8"] })}`;
    expect(judge(story).first).toMatchObject({ class: "locked for ever", fix: expect.stringContaining("NX PX") });
    const cleared = story.replace("locks lock:8", "locks lock:8 1000\n305 1 renews lock:8");
    expect(judge(cleared).first).toMatchObject({ class: "locked for ever", fix: undefined });
  });

  test("reports stuck jobs even if the run also has duplicate jobs", () => {
    expect(
      judge(`
        ${paused}
        5000 0 adds 8
        ${waits}`).states,
    ).toMatchObject({
      "exactly once": "violated",
      recovery: "violated",
    });
  });

  test("does not fail jobs that wait for one of the program's long timeouts, unless --recover-within is set", () => {
    const anHour = `
      ${outage}
      ${waits}
      55000 1.2 does 8
      ${helped("hour-passed")}`;
    expect(judge(anHour)).toMatchObject({ verdict: "passed", limits: [{ property: "recovery" }] });
    expect(judge(anHour, { recoverWithinMs: 30_000 }).verdict).toBe("failed");
    expect(
      judge(`
        ${outage}
        ${stuck({ jobs: 1, longTimeoutMs: 300_000 })}`).states.recovery,
    ).toBe("not tested");
  });
});

describe("the result of testing a program with one fault after another", () => {
  const mark = (ms: number, outcome: string, detail: object) => `${ms} 0 mark ${outcome} ${JSON.stringify(detail)}`;
  const attempt = (ms: number, after: string, isServed: boolean) =>
    mark(ms, "attempt", {
      after,
      waiting: [],
      probe: {
        offeredNs: (ms - 10) * 1e6,
        endNs: ms * 1e6,
        resumedNs: isServed ? ms * 1e6 : undefined,
        excusedMs: 0,
        silentWorkers: [],
        silentLocks: [],
      },
    });
  const healed = mark(5_000, "healing", { healedNs: 5_000e6, boundMs: 30_000 });
  const trials = (...all: object[]) => `
    ${mark(0, "trials", { trials: all })}
    ${healed}`;
  const served = attempt(6_000, "healing", true);

  test("names which of two overlapping faults caused a violation, and gives a command that reruns only that fault", () => {
    const strikes = `
      ${mark(20, "strike", { trial: 0, fault: "f20" })}
      ${mark(110, "strike", { trial: 1, fault: "f110" })}`;
    const both = trials({ fault: "worker-kill", aimed: true }, { fault: "worker-stop", aimed: true });
    const rest = `
      ${both}
      ${strikes}
      20 0 fault worker-kill worker:3
      ${served}`;
    const result = judge(`
      ${rest}
      ${paused}`);
    expect(result.findings).toMatchObject([
      {
        property: "exactly once",
        fault: "worker-stop",
        trial: 2,
        replay: "npx harness app --only-faults worker-stop -- w",
      },
    ]);
    expect(result.trials).toMatchObject([
      { fault: null, offered: 1, harm: undefined },
      { fault: "worker-kill", struck: true, twice: 0, recoveredAfterMs: 1_000, harm: undefined },
      { fault: "worker-stop", struck: true, twice: 1, sharesWith: 1, harm: "violation" },
    ]);
    const unexplained = judge(
      `
        ${rest}
        110 0 fault worker-stop worker:3 10
        1 0 adds 7
        150 1 does 7
        160 2 does 7`,
    );
    expect(unexplained.first.replay).toContain("--only-faults worker-kill,worker-stop --");
    expect([result.first.isOfOverlap, unexplained.first.isOfOverlap]).toEqual([undefined, true]);
    expect(
      judge(
        undefined,
        {},
        `
          ${calmStory}
          5 0 adds 2`,
      ).first.replay,
    ).toBe("npx harness app --faults none -- w");
  });

  test("does not blame a lost job on the worker restart with which Holdfast tests recovery", () => {
    const taken = `
      1 0 adds 7
      2 1 BRPOP waiting 1 -> waiting 7
      100 0 fault refuse node:1 4000`;
    const { first } = judge(`
      ${trials({ fault: "refuse" })}
      ${taken}
      ${served}
      7000 1 is stopping`);
    expect(first.message).toBe("Job 7 was accepted and never done.");
  });

  test("quotes the last Redis error, unless it is the BUSYGROUP error that stream consumers expect", () => {
    const messageWith = (text: string) =>
      judge(`
        ${trials({ fault: "refuse" })}
        100 0 fault refuse node:1 4000
        30000 1 is refused {"command":"XGROUP","text":"${text}"}
        ${attempt(35_000, "healing", false)}`).first.message;
    expect(messageWith("BUSYGROUP exists")).not.toContain("The last Redis error");
    expect(messageWith("NOGROUP missing")).toContain('The last Redis error was "NOGROUP missing"');
  });

  test("gives no recovery time for a fault while one worker stays stuck", () => {
    const oneSilent = served.replace('"silentWorkers":[]', '"silentWorkers":[2]');
    const story = `
      ${trials({ fault: "refuse" })}
      100 0 fault refuse node:1 4000
      ${oneSilent}`;
    expect(
      judge(`
        ${story}
        ${attempt(40_000, "new workers", true)}`).trials[1].recoveredAfterMs,
    ).toBe(null);
  });

  test("is UNKNOWN if the program did not recover, but spent most of that time waiting for a CPU", () => {
    const judgeStuck = (waitedMs: number) =>
      judge(`
        ${trials({ fault: "refuse" })}
        100 0 fault refuse node:1 4000
        ${mark(40_000, "waited", { waitedMs })}
        ${attempt(41_000, "healing", false)}
        ${attempt(50_000, "new workers", true)}`);
    expect(judgeStuck(24_000)).toMatchObject({ verdict: "failed", assumptions: undefined });
    expect(judgeStuck(24_001)).toMatchObject({
      verdict: "unknown",
      statusReason: expect.stringContaining("after refuse, while this machine was overloaded"),
      assumptions: [{ message: expect.stringContaining("24 s of the 36 s"), override: "--assume no-machine-stalls" }],
    });
  });

  test("is UNKNOWN for workers that stay stuck after a managed failover, and suggests a fix for their Redis client library", () => {
    const story = `
      ${trials({ fault: "managed-failover", tolerated: true })}
      100 0 fault managed-failover client:1
      30000 1 is refused {"command":"SET","text":"READONLY replica"}
      ${attempt(35_000, "healing", false)}
      ${attempt(40_000, "new workers", true)}`;
    const [ioredis, other] = ["ioredis", "node-redis"].map((name) =>
      judge(
        story,
        {},
        `
          ${calmStory}
          0 1 is library {"name":"${name}"}`,
      ),
    );
    expect(ioredis).toMatchObject({ verdict: "unknown", trials: [{}, { recoveredAfterMs: null, harm: "limit" }] });
    expect(ioredis.limits[0].message).toMatch(/processes were stuck.*reconnectOnError.*--only-faults managed-failover/);
    expect(other.limits[0].message).toContain("Reconnect after");
    expect(other.limits[0].message).not.toContain("reconnectOnError");
  });

  test("is UNKNOWN if a fault that the user requested overlapped no job", () => {
    const stateAfter = (killMs: number) => {
      const story = `
        ${trials({ fault: "worker-kill" })}
        1 0 adds 7
        2000 1 does 7
        ${killMs} 0 fault worker-kill worker:1
        ${served}`;
      const armRounds = [roundOf(1, ended(calmStory)), roundOf(2, ended(story).replace("crash", "trouble"))];
      return assembleAppResult({ plan: { ...plan, ...oneByOne }, armRounds, meta: { faults: [] } }).status;
    };
    expect([0, 2_100, 4_000].map(stateAfter)).toEqual(["unknown", "passed", "unknown"]);
  });

  test("identifies each worker in a finding by its role, such as api or mailer", () => {
    const roles = ["api", "mailer"].map((name) => ({ name, command: [name], processes: 1 }));
    const { first } = judge(paused, { roles });
    expect(first.message).toMatch(/^Mailer 2 did job 7, and api 1 did it again .* The test paused api 1 /);
    expect(first.evidence[0]).toMatchObject({ worker: 1, role: "api" });
  });

  test.for([
    [{ connections: 11 }, /worker 1 went from 1 to 11 connections/],
    [{ connections: 10 }, undefined],
    [{ connections: 11, incarnation: 2 }, undefined],
    [{ memoryMb: 300 }, /from 150 to 300 MB/],
    [{ memoryMb: 299 }, undefined],
  ])("warns only of a large rise in a worker's connections or memory after a fault: %j", ([grown, warning]) => {
    const before = { incarnation: 1, connections: 1, memoryMb: 150 };
    const usage = mark(7_000, "usage", { before: [before], after: [{ ...before, ...grown }] });
    const { warnings } = judge(`
      ${trials({ fault: "refuse" })}
      100 0 fault refuse node:1 900
      ${served}
      ${usage}`);
    expect(warnings).toEqual(warning ? [expect.stringMatching(warning)] : []);
  });
});

describe("the checks on a program besides its delivery guarantee", () => {
  const fine = `
    1 0 adds 7
    10 0 fault redis-pause node:1 5000
    6000 1 does 7`;
  const violated = (story: string, stated = {}, calm = calmStory) =>
    judge(
      `
        ${fine}
        ${story}`,
      stated,
      calm,
    ).properties.filter(({ state }) => state === "violated");

  test("report a failed --check command with its output as evidence", () => {
    expect(
      violated('7000 0 mark check {"failure":"ended with code 1","lines":["24 of 25"]}', { check: "./sum" }),
    ).toMatchObject([
      {
        name: "check",
        message: "The command ./sum ended with code 1. Before that, the test stopped Redis for 5 s.",
        evidence: ["24 of 25"],
      },
    ]);
    expect(
      judge(
        `
          ${fine}
          7000 0 mark check {"failure":"ended with SIGKILL","wasEnded":true}`,
        { check: "./sum" },
      ).verdict,
    ).toBe("unknown");
  });

  test("report both a --never match and a crash, but not a producer that failed during a fault", () => {
    const story = `
      20 2 is never {"pattern":"STALE","text":"STALE 4"}
      30 3 is crashed {"code":1}
      40 0 mark producer {"command":"./add","failure":"ended with code 2"}`;
    expect(violated(story, { never: ["STALE"], work: plan.work }).map(({ name }) => name)).toEqual([
      "never",
      "no crash",
    ]);
    expect(violated('30 3 is crashed {"code":0}')).toEqual([]);
  });

  test("count a worker's death by a signal as a crash, unless Holdfast killed it", () => {
    const names = (story) => violated(story).map(({ name }) => name);
    expect(names('30 3 is crashed {"code":null,"signal":"SIGSEGV"}')).toEqual(["no crash"]);
    expect(
      names(`
        30 0 fault worker-kill worker:3
        30 3 is killed`),
    ).toEqual([]);
  });

  test("report a late response, unless Holdfast paused its worker or the machine stalled", () => {
    const within = { answerWithinMs: 2_000 };
    expect(violated("5020 1 answers 200 5000", within)).toMatchObject([{ name: "answer within 2 s" }]);
    expect(
      violated(
        `
          5020 1 answers 0 5000
          15 0 fault worker-stop worker:1 5000`,
        within,
      ),
    ).toEqual([]);
    expect(
      violated(
        `
          5020 1 answers 200 5000
          5000 0 stalls 4000`,
        within,
      ),
    ).toEqual([]);
  });

  test("give UNKNOWN for a late response that machine load may have caused, and name that assumption", () => {
    const waited = (ms: number) => `${ms} 0 mark waited {"waitedMs":400}`;
    const story = `
      ${waited(1500)}
      ${waited(2000)}
      3500 1 answers 200 2800`;
    expect(
      judge(
        undefined,
        { answerWithinMs: 2_000 },
        `
          ${calmStory}
          ${story}`,
      ),
    ).toMatchObject({
      verdict: "unknown",
      statusReason:
        "GET / was answered after 2.8 s, while this machine was overloaded. Rerun the test on a less busy machine.",
      assumptions: [{ override: "--assume no-machine-stalls" }],
    });
    expect(
      judge(
        undefined,
        { answerWithinMs: 1_999 },
        `
          ${calmStory}
          ${story}`,
      ).verdict,
    ).toBe("failed");
  });

  test("give UNKNOWN if requests are rejected without any fault, and quote those responses with their times", () => {
    const refusals = [2, 3, 4].map(
      (job) => `
        ${job}00 0 offers ${job}
        ${job}10 2 answers 429 10 slow down`,
    );
    const { verdict, statusReason } = judge(undefined, {}, [calmStory, "5 1 answers 200 4", ...refusals].join("\n"));
    expect(verdict).toBe("unknown");
    expect(statusReason).toBe(
      "3 of 4 requests were refused even without faults, so the run cannot test fault handling. " +
        'worker 2, 199 ms after the first request: GET /: status 429, "slow down"; worker 2, 299 ms after the first request: GET /: status 429, "slow down".',
    );
  });

  test("report a worker that deletes another worker's lock, even if no job ran twice", () => {
    const story = (verb: string) => `
      20 1 locks lock:9 10
      40 2 locks lock:9 1000
      50 1 ${verb} lock:9`;
    expect(violated(story("deletes"))).toMatchObject([{ name: "ownership", findings: ["locks: lock deleted"] }]);
    expect(violated(story("unlocks"))).toEqual([]);
  });
});

describe("the report's list of assumptions that changed the verdict", () => {
  const assumed = (story: string, stated = {}, calm = calmStory) => {
    const { verdict, assumptions = [] } = judge(story, stated, calm);
    return [verdict, ...assumptions.map(({ override }) => override)];
  };
  const trial = `
    0 0 mark trials {"trials":[{"fault":"refuse"}]}
    10 0 fault refuse node:1 100`;
  const probed = (resumedMs: number, healing = {}, probe = {}) => {
    const served = { offeredNs: 200e6, endNs: 80_000e6, resumedNs: resumedMs * 1e6, excusedMs: 0 };
    const attempt = {
      after: "healing",
      probe: { ...served, silentWorkers: [], silentLocks: [], ...probe },
      waiting: [],
    };
    return `
      ${trial}
      110 0 mark healing ${JSON.stringify({ healedNs: 110e6, boundMs: 60_000, ...healing })}
      300 0 adds 9
      ${resumedMs} 1 does 9
      80000 0 mark attempt ${JSON.stringify(attempt)}`;
  };

  test("is empty if no assumption affected the verdict", () => {
    expect(assumed(probed(400))).toEqual(["passed"]);
    expect(assumed(paused)).toEqual(["failed"]);
  });

  test("reports its assumption that a side effect with an unknown job name does not belong to the lost job", () => {
    const story = `
      ${probed(400)}
      20 0 adds 7
      150 2 does undefined`;
    expect(judge(story).first?.message).toMatch(/^Job 7 was accepted and never done/);
    expect(judge(story).assumptions).toEqual([
      {
        name: "job-names",
        message: expect.stringMatching(/"undefined" was not counted for any job. Otherwise "exactly once" would pass/),
        override: "--assume no-job-names",
      },
    ]);
    expect(assumed(story, { assume: { "job-names": false } })).toEqual(["passed"]);
  });

  test("includes a machine stall that made a duplicate job inconclusive", () => {
    const calm = `
      ${calmStory}
      5 0 adds 7
      100 1 locks lock:7 1000
      150 1 does 7
      1100 0 stalls 900
      ${takeOver}`;
    const alone = (stated = {}) => judge(undefined, stated, calm);
    expect([alone().verdict, alone().assumptions?.[0].override]).toEqual(["unknown", "--assume no-machine-stalls"]);
    expect(alone({ assume: { "machine-stalls": false } }).verdict).toBe("failed");
  });

  test("includes a key that was assumed not to be a job lock, if one worker deleted it while another held it", () => {
    const calm = `
      1 0 adds 1
      2 1 locks lock:a 1000
      3 1 does 1
      1500 1 locks lock:a 1000
      3000 1 locks lock:a 1000`;
    const story = `
      ${probed(400)}
      20 1 locks lock:a 10
      40 2 locks lock:a 1000
      50 1 deletes lock:a`;
    expect(assumed(story, {}, calm)).toEqual(["passed", "--assume job-lock=lock:a"]);
    expect(judge(story, { assume: { "job-lock=lock:a": true } }, calm).states.ownership).toBe("violated");
  });

  test("includes the assumption that a lock belongs to a periodic task, with the --assume option that overrides it", () => {
    const story = probed(400, {}, { silentLocks: ["cron"] });
    expect(assumed(story)).toEqual(["failed", "--assume no-periodic-lock=cron"]);
    expect(assumed(story, { assume: { "periodic-lock=cron": false } })).toEqual(["passed"]);
  });

  test("includes an extension of the recovery deadline only if the program needed the extra time", () => {
    const healing = { knownBoundMs: 30_000, allowances: [{ name: "heartbeat", evidence: "A heartbeat.", ms: 30_000 }] };
    expect(assumed(probed(30_100, healing))).toEqual(["passed"]);
    expect(assumed(probed(30_200, healing))).toEqual(["passed", "--recover-within"]);
  });
});

test("a job is reported as lost if its request reuses another job's Idempotency-Key", () => {
  const ignored = '{"job":"2","firstJob":"1","key":"undefined","text":"POST /2"}';
  const { first } = judge(
    undefined,
    {},
    `
      1 0 adds 1
      1 0 adds 2
      3 1 does 1 undefined
      4 2 is shared-key ${ignored}`,
  );
  expect(first).toMatchObject({ class: "shared key", message: expect.stringContaining("Different jobs share one") });
  expect(first?.evidence.map(({ worker }) => worker)).toEqual([1, 2]);
});

test.each([
  ["worker-kill", "not tested"],
  ["worker-stop", "held"],
])(
  "a fault that hit no running job is listed as not tested (with %s, the delivery guarantee gets the state '%s')",
  (fault, state) => {
    const aimed = (name, inJob) =>
      `
        ${mark(1, "trials", { trials: [{ fault: name, aimed: true }] })}
        9 0 fault ${name} worker:1
        ${mark(9, "aimed", { fault: "f9", inJob })}`;
    const { properties, leftOut } = judgeStories([CALM, aimed("worker-terminate", true), aimed(fault, false)]);
    expect([properties[0].state, leftOut]).toEqual([state, [expect.stringContaining(`${fault} during a job`)]]);
  },
);

test.each([
  [undefined, "violated"],
  ["it is a Go program", "not tested"],
])(
  "a job that is still queued after the fault-free run is lost, unless the clock could not be advanced to wait for it (obstacle '%s': %s)",
  (obstacle, state) => {
    const waited = mark(9, "waited-longer", { elapsedMs: 1, obstacle, storedIn: ["retry"] });
    expect(
      judgeStories([
        `
          ${CALM}
          5 0 adds 2
          ${waited}`,
      ]).properties[0].state,
    ).toBe(state);
  },
);
