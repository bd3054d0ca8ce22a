import { expect, test } from "vitest";
import type { Finding } from "../../../../../harness/contracts/check.ts";
import type { HistoryEvent } from "../../../../../harness/contracts/history.ts";
import type { ScenarioLock } from "../../../../../harness/contracts/scenario.ts";
import { type Schedule, stepsOf } from "../../../../../harness/lock/explore/schedule.ts";
import { type Defect, type Played, search, searchAgain } from "../../../../../harness/lock/explore/search.ts";
import { command, execution } from "../../lock/checks/hand-written.ts";

const lock: ScenarioLock = {
  name: "my-lock",
  family: "own",
  capabilities: { renewal: "none", fencing: "none", nodes: 1, client: "ioredis" },
};

const finding = (check: string, kind: string): Finding => ({
  ...{ check, class: kind, arm: "my-lock", count: 1, message: "", evidence: [] },
});

async function searched(findingsOf: (schedule: Schedule) => Finding[], timeMs = 300, events: HistoryEvent[] = []) {
  const defects: Defect[] = [];
  const suspicions: string[] = [];
  const counts: number[] = [];
  let played = 0;
  const play = async (schedule: Schedule): Promise<Played> => {
    played += 1;
    return { findings: findingsOf(schedule), round: { arm: "my-lock", round: 1, events } };
  };
  const tried = await search({
    // Each schedule takes a millisecond here.
    ...{ lock, seed: 1, play, elapsedMs: () => played, timeMs },
    onSuspicion: ({ tag }) => suspicions.push(tag),
    onTried: (count) => counts.push(count),
    onDefect: (defect) => defects.push(defect),
  });
  return { tried, defects, suspicions, counts, played };
}

/** With a hold in the first schedule, the search has aimed schedules. */
const HOLD = execution({ worker: 1, acquire: [0, 10], release: [300, 310] });

const has = (name: string) => (schedule: Schedule) => schedule.faults.some(({ plan }) => plan.startsWith(`${name}(`));

test("a defect is told once, with nothing in its schedule that it does not need", async () => {
  const { defects } = await searched((schedule) =>
    has("worker-stop")(schedule) && schedule.jobs.length >= 2 ? [finding("exclusion", "broken promise")] : [],
  );
  expect(defects.map(({ tag }) => tag)).toEqual(["exclusion: broken promise"]);
  const [{ schedule } = { schedule: undefined }] = defects;
  expect(schedule?.faults.map(({ plan }) => plan.split("(")[0])).toEqual(["worker-stop"]);
  expect(schedule).toMatchObject({ workers: 1, jobs: [{ key: "k1" }, { key: "k1" }] });
  expect(schedule?.commandTimeoutMs).toBeUndefined();
});

const isOnTime = ({ jobs }: Schedule) => jobs.every(({ atMs }) => atMs % 100 === 0);

test("a defect that other timing does not show is marked", async () => {
  const { defects } = await searched((schedule) =>
    isOnTime(schedule) ? [finding("exclusion", "broken promise")] : [],
  );
  expect(defects).toMatchObject([{ needsExactTiming: true, schedule: { jobs: { length: 1 } } }]);
});

test("a defect that needs exact timing is reported again when a later schedule shows it reliably", async () => {
  let played = 0;
  const { defects } = await searched((schedule) =>
    ++played > 20 || isOnTime(schedule) ? [finding("exclusion", "broken promise")] : [],
  );
  expect(defects.map(({ needsExactTiming }) => needsExactTiming)).toEqual([true, false]);
});

test("shrinking keeps a job without which the defect would need exact timing", async () => {
  const { defects } = await searched((schedule) =>
    schedule.jobs.length >= 2 || isOnTime(schedule) ? [finding("exclusion", "broken promise")] : [],
  );
  expect(defects).toMatchObject([{ needsExactTiming: false, schedule: { jobs: { length: 2 } } }]);
});

test("the progress ends at the count of the result, which leaves out the shrinking", async () => {
  const { tried, counts, played } = await searched(() => [finding("exclusion", "broken promise")]);
  expect(counts.at(-1)).toBe(tried.schedules);
  expect(played).toBeGreaterThan(tried.schedules);
});

test("a schedule that is given is played once, and judged as it is", async () => {
  const schedule: Schedule = { workers: 3, jobs: [], faults: [], seed: 1 };
  const played: Schedule[] = [];
  const defects: Defect[] = [];
  const { schedules } = await search({
    ...{ lock, seed: 1, schedule, timeMs: 300, elapsedMs: () => 0 },
    play: async (one) => {
      played.push(one);
      return { findings: [finding("exclusion", "broken promise")], round: { arm: "my-lock", round: 1, events: [] } };
    },
    onDefect: (defect) => defects.push(defect),
  });
  expect({ schedules, played }).toEqual({ schedules: 1, played: [schedule] });
  expect(defects).toMatchObject([{ tag: "exclusion: broken promise", schedule }]);
});

/** The defects that the test of a stolen key reports. Its fault waits for DEL. */
async function foundAgain(
  findingsOf: (schedule: Schedule) => Finding[],
  foundAfter = 1,
  tag = "exclusion: broken promise",
) {
  const plan = "delay-request(at=0ms, nth=1, command='DEL', target=client:1, delay=1300ms, for=3s)";
  const schedule: Schedule = { workers: 2, jobs: [], faults: [{ plan, told: "" }], seed: 1 };
  const tags: string[] = [];
  const { schedules } = await searchAgain(
    { tag, seed: 1, foundAfter },
    {
      ...{ lock, seed: 2, schedule, timeMs: 0, elapsedMs: () => 0, onDefect: ({ tag }) => tags.push(tag) },
      play: async (one) => ({ findings: findingsOf(one), round: { arm: "my-lock", round: 1, events: HOLD } }),
    },
  );
  return { tags, schedules };
}

test("a lock that changes the key of another worker with another command keeps its defect", async () => {
  const findingsOf = (schedule: Schedule) =>
    has("redis-oom")(schedule) ? [finding("ownership", "deleted"), finding("exclusion", "released early")] : [];
  expect((await foundAgain(findingsOf, 1, "ownership: extended")).tags).toEqual(["ownership: deleted"]);
});

test("a known defect is found again if its own schedule no longer shows it, and other defects do not count", async () => {
  const under = (name: string, kind: string) => (schedule: Schedule) =>
    has(name)(schedule) ? [finding("exclusion", kind)] : [];
  const tags = ["exclusion: broken promise"];
  expect(await foundAgain(under("delay-request", "broken promise"))).toEqual({ tags, schedules: 1 });
  // An aimed schedule shows it.
  expect(await foundAgain(under("redis-oom", "broken promise"))).toMatchObject({ tags });
  // Only a random one does.
  expect(await foundAgain(under("redis-script-flush", "broken promise"), 50)).toEqual({ tags, schedules: 100 });
  expect(await foundAgain(under("redis-oom", "released early"), 1e6)).toEqual({ tags: [], schedules: 500 });
});

test("a defect that the last schedule shows is still shrunk to the end", async () => {
  let played = 0;
  const { defects } = await searched(() => (++played < 5 ? [] : [finding("exclusion", "broken promise")]), 5);
  expect(defects).toMatchObject([
    { needsExactTiming: false, schedule: { workers: 1, jobs: { length: 1 }, faults: [] } },
  ]);
});

test("a defect with many steps is reported again when a later schedule shows it with few", async () => {
  let played = 0;
  const { defects } = await searched((schedule) => {
    const isShown = ++played > 1_000 || stepsOf(schedule).length > 3;
    return isShown && schedule.faults.length > 0 ? [finding("exclusion", "broken promise")] : [];
  }, 1_200);
  expect(defects.map(({ schedule }) => stepsOf(schedule).length)).toEqual([4, 1]);
});

test("harm that an aimed schedule shows first is told by the reason that a later one shows", async () => {
  const { defects } = await searched(
    ({ workers, concurrency }) => [
      ...(workers > 1 ? [finding("hygiene", "token used again")] : []),
      ...(concurrency ? [finding("exclusion", "same holder")] : []),
    ],
    300,
    HOLD,
  );
  expect(defects.map(({ tag }) => tag)).toEqual(["exclusion: same holder"]);
});

test("a known mistake explains two holders only in a schedule that has its kind of trouble", async () => {
  const tagsWith = async (name: string) => {
    const { defects } = await searched((schedule) => [
      ...(has("worker-clock")(schedule) ? [finding("exclusion", "worker's clock")] : []),
      ...(has(name)(schedule) ? [finding("exclusion", "broken promise")] : []),
    ]);
    return defects.map(({ tag }) => tag).sort();
  };
  expect(await tagsWith("worker-clock")).toEqual(["exclusion: worker's clock"]);
  expect(await tagsWith("worker-stop")).toEqual(["exclusion: broken promise", "exclusion: worker's clock"]);
});

test("harm that a known defect explains does not prove a suspicion of the same schedule", async () => {
  let played = 0;
  const { defects } = await searched(() => [
    ...(++played > 100 ? [{ ...finding("ownership", "extended"), count: 2 }] : []),
    finding("orphan lock", "no TTL"),
    finding("liveness", "no grant"),
  ]);
  expect(defects.map(({ tag }) => tag)).toEqual(["orphan lock: no TTL"]);
});

test("what follows from a defect is no defect of its own", async () => {
  const { defects } = await searched((schedule) =>
    has("worker-kill")(schedule) ? [finding("exclusion", "broken promise"), finding("duplicates", "concurrent")] : [],
  );
  expect(defects.map(({ tag, findings }) => [tag, findings.length])).toEqual([["exclusion: broken promise", 2]]);
});

test("what follows from a known defect is no new defect, even if a schedule shows it alone", async () => {
  let isFirst = true;
  const { defects } = await searched(({ faults }) => {
    if (faults.length === 0) return [];
    const found = isFirst ? finding("liveness", "no grant") : finding("lost work", "never executed");
    isFirst = false;
    return [found];
  });
  expect(defects.map(({ tag }) => tag)).toEqual(["liveness: no grant"]);
});

test("a limit of all locks does not hide a defect with the same finding", async () => {
  let played = 0;
  const { defects } = await searched(() => [{ ...finding("exclusion", "expired hold"), inherent: ++played < 100 }]);
  expect(defects.map(({ inherent }) => inherent)).toEqual([true, false]);
});

test("the limit of leases is told once, whatever harm comes of it", async () => {
  const { defects } = await searched((schedule) =>
    [
      ...(has("worker-stop")(schedule) ? [finding("late effects", "after a long stop")] : []),
      ...(has("redis-pause")(schedule) ? [finding("exclusion", "expired hold")] : []),
      ...(has("delay-reply")(schedule) ? [finding("duplicates", "concurrent")] : []),
    ].map((one) => ({ ...one, inherent: true })),
  );
  expect(defects).toHaveLength(1);
});

test("what looks wrong and does no harm is told once, as a suspicion", async () => {
  expect(await searched(() => [finding("hygiene", "too many commands")])).toMatchObject({
    defects: [],
    suspicions: ["hygiene: too many commands"],
  });
});

test("a command that looks wrong is no defect of its own: it counts once harm comes of it, which others provoke who want the key then", async () => {
  const load = {
    atNs: 5e6,
    round: 1,
    arm: "my-lock",
    op: "round",
    phase: "info",
    outcome: "load-start",
    worker: 0,
  } as const;
  const written = {
    ...load,
    atNs: 305e6,
    op: "trace",
    detail: { kind: "command", command: "DEL", worker: 2 },
  } as const;
  const suspicion = { ...finding("validity", "no key"), evidence: [written] };
  const run = async (harm: (schedule: Schedule) => boolean) => {
    const defects: Defect[] = [];
    const played: Schedule[] = [];
    await search({
      ...{ lock, seed: 1, timeMs: 300, elapsedMs: () => played.length, onDefect: (defect) => defects.push(defect) },
      play: async (schedule) => {
        played.push(schedule);
        const findings = harm(schedule) ? [suspicion, finding("exclusion", "broken promise")] : [suspicion];
        return { findings, round: { arm: "my-lock", round: 1, events: [load, written] } };
      },
    });
    return { defects, played };
  };
  const harmless = await run(() => false);
  expect(harmless.defects).toEqual([]);
  const provoked = harmless.played.filter(({ jobs }) => jobs.some(({ atMs }) => atMs === 305));
  expect(provoked.length).toBeGreaterThan(20);
  // What was tried in vain so often is not tried for ever.
  expect(provoked.length).toBeLessThan(harmless.played.length / 2);
  const isLate = ({ faults }: Schedule) =>
    faults.some(({ plan }) => /^delay-request\(at=299ms.*'DEL', target=client:2/.test(plan));
  const { defects } = await run(isLate);
  expect(defects.map(({ tag, schedule }) => [tag, schedule.faults.length])).toEqual([["validity: no key", 1]]);
});

test("every kind of fault is tried, alone too", async () => {
  const seen = new Set<string>();
  await searched(({ faults }) => {
    const names = new Set(faults.map(({ plan }) => plan.split("(")[0]!));
    if (names.size === 1) seen.add([...names][0]!);
    return [];
  });
  expect([...seen].sort()).toEqual([
    ...["delay-reply", "delay-request", "error-reply", "redis-oom", "redis-pause", "redis-script-flush"],
    ...["worker-clock", "worker-kill", "worker-stop"],
  ]);
});

test("the commands of a holder get their faults also if its key is a set, and the checks know no senders", async () => {
  const events = [
    ...HOLD,
    command(5, "ZADD k1 1 a"),
    command(100, "ZADD k1 2 b", { by: "b:1" }),
    command(305, "ZREM k1 a"),
  ];
  const aimedAt = new Set<string | undefined>();
  await searched(
    ({ faults }) => {
      for (const { told } of faults) aimedAt.add(/sent its (\w+ \w+)/.exec(told)?.[1]);
      return [];
    },
    9,
    events.sort((a, b) => a.atNs - b.atNs),
  );
  expect([...aimedAt].filter(Boolean)).toEqual(["first ZREM", "first ZADD"]);
});

test("before anything is left to chance, each command of a holder goes wrong once while others want its key", async () => {
  const event = { round: 1, arm: "my-lock", key: "k1", phase: "info", worker: 2 } as const;
  const sent = (atMs: number, command: string, ...args: string[]) => ({
    ...{ ...event, atNs: atMs * 1e6, op: "trace" as const, worker: 0 },
    detail: {
      kind: "command",
      node: 1,
      command,
      args: ["k1", ...args],
      physicalKey: "k1",
      client: "a:1",
      serverMs: atMs,
    },
  });
  const events = [
    { ...event, atNs: 0, op: "acquire", phase: "invoke", execution: "e1" },
    sent(1, "SET", "0123456789abcdef", "PX", "1200", "NX"),
    { ...event, atNs: 2e6, op: "acquire", phase: "ok", execution: "e1", token: "0123456789abcdef" },
    sent(3, "DEL"),
  ] as HistoryEvent[];
  const played: string[] = [];
  await search({
    ...{ lock, seed: 1, timeMs: 10, elapsedMs: () => played.length, onDefect: () => {} },
    play: async ({ faults }) => {
      played.push(faults.map(({ told }) => told).join(" "));
      return { findings: [], round: { arm: "my-lock", round: 1, events } };
    },
  });
  const ways = ["got the reply 1.3 s late.", "it reached Redis 1.3 s late.", "got an error in place of the reply."];
  const each = ["DEL", "SET"].flatMap((name) => ways.map((way) => `Worker 2 sent its first ${name}, and ${way}`));
  const between = ["stood still for 1.3 s.", "died."].map(
    (way) => `Between its first SET and the next DEL, worker 2 ${way}`,
  );
  expect(played.slice(0, 9)).toEqual(["", ...between, ...each]);
});
