import { describe, expect, test } from "vitest";
import { randomStream } from "../../../harness/core/random-stream.ts";
import { schedulesForWarning } from "../../../harness/lock/explore/aimed-at-warnings.ts";
import { contentionSchedule, targetedSchedules } from "../../../harness/lock/explore/aimed-schedules.ts";
import { serializeFault } from "../../../harness/lock/explore/faults.ts";
import {
  drawRandomSchedule,
  followUpSchedules,
  mutateSchedule,
} from "../../../harness/lock/explore/random-schedules.ts";
import {
  describeScheduleSteps,
  parseKnownDefect,
  parseSchedule,
  scheduleToScenario,
  serializeSchedule,
} from "../../../harness/lock/explore/schedule.ts";

const sending = (...commands) => commands.map(([name, atMs]) => ({ name, atMs }));
const locks = {
  plain: [{ renewal: "none", fencing: "none", nodes: 1 }, sending(["SET", 0], ["GET", 300], ["DEL", 301])],
  "fenced-semaphore": [
    { renewal: "manual", fencing: "atomic", nodes: 2, holders: 2 },
    sending(["EVAL", 0], ["PEXPIRE", 301]),
  ],
  "renewed-quorum": [
    { renewal: "auto", fencing: "none", nodes: 5 },
    sending(["SET", 0], ...[400, 800, 1_200, 1_600, 2_520].map((atMs) => ["EVAL", atMs])),
  ],
};
const known = (name) => ({ capabilities: locks[name][0], commands: name === "plain" ? ["SET", "GET", "DEL"] : [] });
const drawn = (name, count) =>
  Array.from({ length: count }, (_, index) => drawRandomSchedule(randomStream(1, "schedule", index), known(name)));
const job = (atMs, forMs = 50) => ({ key: "k1", atMs, forMs });
const calm = { workers: 2, jobs: [job(0), job(100)], faults: [], seed: 0 };

/** Formats a schedule as lines of text. Settings and jobs that are the same as in `usual` are omitted. */
function listed({ jobs, faults, ...settings }, usual) {
  const set = Object.entries(settings).flatMap(([name, value]) => (value === usual?.[name] ? [] : `${name}=${value}`));
  const load = jobs === usual?.jobs ? [] : jobs.map(({ key, atMs, forMs }) => `${key}@${atMs}+${forMs}`);
  return `- ${[[...set, ...load].join(" "), ...faults.map((fault) => serializeFault(fault).plan)].filter(Boolean).join("\n  ")}\n`;
}

// These schedules define what a lock has passed, and a generated regression test finds its defect again by a seed and a
// count. Any change to the lists must therefore be deliberate. Update the snapshots with `vitest -u`.
describe.each(Object.keys(locks))("the schedules of a %s lock", (name) => {
  test("the schedules generated for a lock match their snapshot", async () => {
    const lock = known(name);
    const usual = contentionSchedule(lock);
    const aimed = [...targetedSchedules({ worker: 1, commands: locks[name][1], longestTtlMs: 90_000 }, usual, lock)];
    const random = drawn(name, 25);
    const varied = random
      .slice(0, 10)
      .map((one, index) => listed(mutateSchedule(one, randomStream(1, "vary", index), lock), one));
    const lines = [
      "Aimed\n",
      listed(usual),
      ...aimed.map((one) => listed(one, usual)),
      "Random\n",
      ...random.map((one) => listed(one)),
      "Varied\n",
      ...varied,
    ];
    await expect(lines.join("")).toMatchFileSnapshot(`expected/${name}.txt`);
  });

  test("generated schedules have no job that outlives an unrenewed lease, and no fault on a nonexistent worker or server", () => {
    const { renewal, nodes, fencing } = locks[name][0];
    const schedules = drawn(name, 200).flatMap((one, index) => [
      one,
      mutateSchedule(one, randomStream(index, "vary"), known(name)),
    ]);
    const isUnfair = ({ jobs, faults, workers, renewEveryMs, jobsThrow }) =>
      (renewal !== "auto" && !renewEveryMs && jobs.some(({ forMs }) => forMs > 1_100)) ||
      (jobsThrow && fencing !== "none") ||
      faults.length > 3 ||
      faults.some(
        ({ worker, servers }) =>
          worker > workers || servers?.from < 1 || servers?.to > nodes || servers?.to - servers?.from === nodes - 1,
      );
    expect(schedules.filter(isUnfair)).toEqual([]);
    expect(schedules.some(({ jobs }) => jobs.some(({ forMs }) => forMs > 1_200))).toBe(renewal !== "none");
  });
});

test("to turn suspicious lock behavior into a violation, follow-up schedules lengthen the holder's job, kill a worker or delay a command", () => {
  const moment = { atMs: 300, holders: ["j2"], sent: { command: "DEL", worker: 2 } };
  const [longer, death, late] = followUpSchedules(calm, moment, randomStream(1, "test"));
  const rivals = [305, 400, 900, 1_500].map((atMs) => job(atMs, 300));
  expect([longer.faults, longer.jobs[1].forMs >= 600, longer.workers >= 2]).toEqual([[], true, true]);
  expect(death).toMatchObject({
    jobs: [job(0), job(100, 600), ...rivals],
    faults: [{ name: "worker-kill", when: { atMs: 301 } }],
  });
  expect(describeScheduleSteps(late)).toEqual([
    "Worker 2 sent its first DEL after 0.299 s, and it reached Redis 1.3 s late.",
  ]);
  expect(followUpSchedules(calm, { ...moment, sent: undefined }, randomStream(1, "test"))).toHaveLength(2);
});

const target = {
  name: "DEL",
  worker: 1,
  job: 1,
  atMs: 400,
  earlierMs: [10, 390],
  freeAtMs: 1_200,
  lastGrantedJob: 1,
  leaseMs: 1_200,
};
const aimedWith = (over) => schedulesForWarning(calm, "ownership: unguarded", { ...target, ...over });

test("to test a warning about an unsafe lock command, schedules delay that command until the next holder has the key, or kill its sender", () => {
  const [late, paused, asked, death, ...withRefusedJobs] = aimedWith({});
  expect(late.jobs).toEqual([job(0), job(1_220, 300), job(1_240, 300)]);
  expect([late, paused, asked, death].map(describeScheduleSteps)).toEqual([
    ["Worker 1 sent its second DEL after 0.38 s, and it reached Redis 1 s late."],
    ["After 0.38 s, worker 1 paused for 1.02 s."],
    [],
    ["After 0.42 s, worker 1 died."],
  ]);
  expect(death.jobs.map(({ atMs }) => atMs)).toEqual([0, 420, 1_900]);
  expect(withRefusedJobs.map(({ jobs }) => jobs[1])).toEqual(Array(4).fill(job(100)));
});

test("to test a token that was used twice, a schedule delays the release until a job that already waited has the key", () => {
  const [overtaken] = schedulesForWarning(calm, "hygiene: token used again", target);
  expect(overtaken.jobs.map(({ atMs }) => atMs)).toEqual(calm.jobs.map(({ atMs }) => atMs));
  expect(overtaken.faults).toMatchObject([{ name: "delay-request", worker: 1, forMs: 1_100 }]);
});

test("to test a lock that did not resume renewing, a schedule makes the job longer than any backoff", () => {
  const [longer] = schedulesForWarning({ ...calm, jobs: [job(0, 3_000)] }, "renewal: not resumed", undefined);
  expect(longer).toMatchObject({ jobs: [job(0, 12_000)], roundMs: 12_000 });
});

test.each([
  [{ name: "delay-reply", worker: 1, forMs: 3_000, command: { names: "SET", nth: 1, fromMs: 0 } }, 6_000],
  [{ name: "delay-request", worker: 1, forMs: 50_000, command: { names: "DEL", nth: 1, fromMs: 280 } }, 53_280],
  [{ name: "worker-stop", worker: 1, forMs: 50_000, when: { event: "grant", nth: 1, afterMs: 20 } }, 50_020],
  [{ name: "worker-kill", worker: 1, when: { atMs: 50_000 } }, 50_001],
  [{ name: "worker-kill", worker: 1, when: { atMs: 4_000 } }, 5_000],
])("a schedule is lengthened to fit the fault %j, even in a generated regression test", (fault, roundMs) => {
  const schedule = { ...calm, faults: [fault] };
  expect(scheduleToScenario(schedule).plan().roundMs).toBe(roundMs);
  expect(scheduleToScenario(parseSchedule(serializeSchedule(schedule))).plan().roundMs).toBe(roundMs);
});

test("a schedule that follows up on a warning scales its command delay and its length with the TTL that the lock chose", () => {
  const [{ faults, roundMs }] = aimedWith({ freeAtMs: 30_000, leaseMs: 30_000 });
  expect([serializeFault(faults[0]).plan, roundMs]).toEqual([
    expect.stringMatching(/for=32800ms, delay=29800ms/),
    33_040,
  ]);
  expect(aimedWith({ freeAtMs: Infinity }).flatMap(({ faults }) => faults.map(({ name }) => name))).toEqual([
    "worker-kill",
    "worker-kill",
  ]);
});

test("if a lock sends an unsafe command while its key is free, the search follows up with competing jobs instead of a fault", () => {
  expect(aimedWith({ freeAtMs: 100 })[0]).toMatchObject({ faults: [], jobs: [job(0), job(300, 300), job(320, 300)] });
});

const when = { atMs: 0 };
test.each([
  [
    { name: "worker-clock", worker: 1, stepMs: -600, when: { command: "SET", nth: 3 } },
    "At the third SET, worker 1's clock jumped back by 0.6 s.",
  ],
  [
    { name: "worker-clock", worker: 1, stepMs: 600, when: { event: "effect", nth: 2, afterMs: 0 } },
    "At the second write of a job, worker 1's clock jumped forward by 0.6 s.",
  ],
  [
    { name: "redis-script-flush", when: { event: "grant", nth: 5, afterMs: 10 } },
    "10 ms after the 5th grant, Redis forgot its scripts.",
  ],
  [
    { name: "redis-restart", keepsKeys: false, servers: { from: 2, to: 3 }, when },
    "At the start, servers 2 and 3 restarted without their keys.",
  ],
  [
    { name: "redis-oom", forMs: 200, servers: { from: 1, to: 3 }, when },
    "At the start, servers 1 to 3 refused to write for 0.2 s.",
  ],
  [
    { name: "lose-reply", worker: 1, command: { names: "SET|SETNX|EVAL", nth: 4, fromMs: 0 } },
    "Worker 1 sent its fourth SET, SETNX or EVAL, and the reply was lost.",
  ],
])("each fault in a lock schedule is described in a readable sentence: %#", (fault, told) => {
  expect(serializeFault(fault).told).toBe(told);
});

test("a lock schedule's description lists each non-default setting, such as the TTL or the command timeout", () => {
  const jobs = [job(0, 1_200), job(65_000), job(70_000)];
  expect(describeScheduleSteps({ ...calm, jobs, ttlMs: 1_900, commandTimeoutMs: 50, concurrency: 3 })).toEqual([
    "The lease was 1.9 s long.",
    "Each command had a timeout of 0.05 s.",
    "Each worker did up to 3 jobs at the same time.",
    "A job lasted longer than the lease.",
    "Nobody used the lock for 1 min.",
  ]);
  expect(describeScheduleSteps({ ...calm, jobs: [job(0, 1_200), job(7_200_000)] })).toEqual([
    "Nobody used the lock for 2 h.",
  ]);
  expect(describeScheduleSteps({ ...calm, jobs: [job(0, 1_199), job(64_999)], concurrency: 2 })).toHaveLength(1);
});

test("a schedule keeps its plan and description through a JSON round trip", () => {
  for (const schedule of [...drawn("plain", 30), { ...calm, workers: 1, concurrency: 2, ttlMs: 1_900 }]) {
    const read = parseSchedule(JSON.parse(JSON.stringify(serializeSchedule(schedule))));
    expect([scheduleToScenario(read).plan(), describeScheduleSteps(read)]).toEqual([
      scheduleToScenario(schedule).plan(),
      describeScheduleSteps(schedule),
    ]);
  }
});

test.each([{ workers: 4 }, { workers: 0 }, { concurrency: 1 }, { ttlMs: 1_199 }, { other: 1 }, { jobs: [job(-1)] }])(
  "parseSchedule rejects a schedule with the invalid fields %j",
  (wrong) => {
    expect(() => parseSchedule({ ...calm, ...wrong })).toThrow(
      expect.objectContaining({ code: "BAD_SCHEDULE", message: expect.stringContaining(Object.keys(wrong)[0]) }),
    );
  },
);

test("a regression test's defect of an unknown kind is rejected, unless the user has custom checks", () => {
  const defect = { tag: "mine: wrong", seed: 1, foundAfter: 1 };
  expect(() => parseKnownDefect(defect)).toThrow("tag: no check");
  expect(parseKnownDefect(defect, true)).toEqual(defect);
  expect(parseKnownDefect({ ...defect, tag: "ownership: deleted" }).tag).toBe("ownership: deleted");
});

test("the plan for a lock schedule has a visibility timeout longer than any job, and a Redis replica only if it includes a failover", () => {
  const plan = scheduleToScenario(calm).plan();
  expect(plan).toEqual({
    workers: 2,
    concurrency: 1,
    ttlMs: 1_200,
    visibilityMs: 350,
    claimIntervalMs: 50,
    roundMs: 5_000,
    load: { jobs: calm.jobs },
    faults: "",
  });
  const faults = [
    { name: "redis-script-flush", when },
    { name: "redis-failover", lagMs: 10, when },
  ];
  expect(scheduleToScenario({ ...calm, jobs: [job(0, 900)], jobsThrow: true, faults }).plan()).toMatchObject({
    topology: "replicated",
    visibilityMs: 950,
    job: "fails-once",
    faults: "redis-script-flush(at=0ms), redis-failover(at=0ms, lag=10ms, for=110ms)",
  });
});
