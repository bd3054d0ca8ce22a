import { describe, expect, test } from "vitest";
import { searchSimulation } from "../../../harness/simulation/explore/search.ts";
import { coversFinding } from "../../../harness/verdict/finding-key.ts";
import { verdictOf } from "../../../harness/verdict/verdict.ts";
import { commandsNamed, observed } from "../../search/fake-runs.ts";

const commands = commandsNamed("SET", "GET", "DEL");
const FIRST_PASS = "each fault at each kind of command";
const DETERMINISTIC = "the same schedule gives the same run";
const broken = (property = "paid once") => ({ violation: { property, message: "Twice.", atMs: 1 } });
const timeline = (...texts) => ({
  entries: texts.map((text, atMs) => ({ process: "a", atMs, text })),
  hashes: texts,
  order: ["as recorded"],
});
const has = ({ faults }, name, command) =>
  faults.some((fault) => fault.name === name && (!command || fault.at.command === command));

/**
 * Searches a stub simulation whose runs take 1 ms each. `behave` decides each run's outcome from its schedule, options
 * and process number.
 */
async function searched(behave = () => {}, options = {}) {
  const [orders, processes] = [[], []];
  const start = () => {
    const number = processes.push("running");
    return {
      async run(order) {
        orders.push({ ...order, process: number });
        const { schedule, keeps } = order;
        return observed({
          struck: schedule.faults,
          commands: schedule.faults.length === 0 ? commands : [],
          times: keeps && { ttlsMs: [1_000], timeoutsMs: [], windowMs: 5_000 },
          timeline: keeps === "timeline" ? timeline("SET") : undefined,
          cpuMs: 1,
          ...behave(schedule, order, number),
        });
      },
      end: () => processes.splice(number - 1, 1, "ended"),
    };
  };
  const all = { seed: 1, timeMs: 200, isTimeGiven: true, cores: 1, ...options };
  const result = await searchSimulation({ file: "a.sim.ts" }, all, start);
  expect(processes).not.toContain("running");
  const doubts = result.properties.filter(({ state }) => state === "not tested");
  return {
    ...result,
    orders,
    verdict: verdictOf(result.properties),
    doubts: Object.fromEntries(doubts.map(({ name, message }) => [name, message])),
  };
}

describe("a simulation search with a first pass that tries each fault at each kind of command", () => {
  const faults = ["reset", "reset-after-apply"];

  test("succeeds if its time runs out just as the first pass completes", async () => {
    expect(await searched(undefined, { faults, timeMs: 6 })).toMatchObject({
      verdict: "passed",
      schedules: 7,
      leftOut: [],
      limits: [],
      covered: { kinds: 3, kindsCovered: 3 },
    });
  });

  test("is UNKNOWN if its time runs out one schedule before the first pass completes", async () => {
    const { verdict, doubts, leftOut } = await searched(undefined, { faults, timeMs: 5 });
    expect([verdict, leftOut]).toEqual(["unknown", []]);
    expect(doubts).toEqual({ [FIRST_PASS]: expect.stringContaining("1 of 3 kinds") });
  });

  test("is UNKNOWN if its time runs out before the requested number of schedules", async () => {
    expect(await searched(undefined, { faults, timeMs: 4, schedules: 6 })).toMatchObject({ verdict: "unknown" });
  });

  test("succeeds if --schedules cuts the first pass short, and lists what was not tested", async () => {
    const { verdict, leftOut } = await searched(undefined, { faults, schedules: 6 });
    expect([verdict, leftOut]).toEqual(["passed", [expect.stringMatching(/6 schedules, 1 of 3 kinds/)]]);
  });

  test("extends the default time limit to finish the first pass, up to five minutes", async () => {
    const options = { faults, timeMs: 1, isTimeGiven: false };
    expect(await searched(() => ({ cpuMs: 59_999 }), options)).toMatchObject({ verdict: "passed", schedules: 7 });
    expect(await searched(() => ({ cpuMs: 60_000 }), options)).toMatchObject({ verdict: "unknown", schedules: 6 });
    expect(await searched(undefined, { ...options, timeMs: 20 })).toMatchObject({ schedules: 21 });
    expect(await searched(undefined, { ...options, schedules: 30 })).toMatchObject({ schedules: 30 });
  });
});

test.each([
  { cpuMs: 100, isTimeGiven: false, schedules: 101, needs: [] },
  { cpuMs: 1_000, isTimeGiven: false, schedules: 50, needs: [] },
  { cpuMs: 10_000, isTimeGiven: false, schedules: 7, needs: ["The minimum of 50 needs --time 643s"] },
  { cpuMs: 1_000, isTimeGiven: true, schedules: 11, needs: ["The minimum of 50 needs --time 69s"] },
])(
  "a simulation search runs its minimum number of schedules, or warns how much --time that needs: %o",
  async ({ cpuMs, isTimeGiven, schedules, needs }) => {
    const options = { faults: ["reset"], timeMs: 10_000, isTimeGiven, minSchedules: 50 };
    const warnings = needs.map((text) => expect.stringContaining(text));
    expect(await searched(() => ({ cpuMs }), options)).toMatchObject({ verdict: "passed", schedules, warnings });
  },
);

test("the options that a simulation declares, such as its faults, apply unless the caller of the search overrides them", async () => {
  const own = () => ({ options: { schedules: 9, faults: ["reset"] } });
  expect(await searched(own)).toMatchObject({ schedules: 9, covered: { faults: ["reset"] } });
  expect(await searched(own, { schedules: 5, faults: ["reset-after-apply"] })).toMatchObject({
    schedules: 5,
    covered: { faults: ["reset-after-apply"] },
  });
});

test("a simulation that sends no database commands is UNKNOWN, unless its faults are 'none'", async () => {
  const silent = await searched(() => ({ commands: [] }));
  expect([silent.verdict, Object.keys(silent.doubts)]).toEqual(["unknown", [FIRST_PASS]]);
  for (const sent of [[], commands]) {
    const calm = await searched(() => ({ commands: sent, options: { faults: "none" } }), { timeMs: 5 });
    expect(calm).toMatchObject({
      verdict: "passed",
      leftOut: ["faults at commands"],
      schedules: 6,
      covered: undefined,
    });
    expect(calm.orders.flatMap(({ schedule }) => schedule.faults)).toEqual([]);
  }
});

test("a search of one schedule runs once, and reports that faults were not tested", async () => {
  const once = await searched(undefined, { schedules: 1 });
  expect(once).toMatchObject({ verdict: "passed", leftOut: ["faults at commands"], orders: { length: 1 } });
});

test("an unsupported feature makes a simulation UNKNOWN, even if it is reached only after a fault", async () => {
  expect(await searched(() => ({ gap: "No UDP." }))).toMatchObject({ verdict: "unknown", schedules: 1 });
  const late = await searched((schedule) => has(schedule, "reset") && { gap: "No UDP." });
  expect([late.verdict, Object.values(late.doubts)]).toEqual(["unknown", ["No UDP."]]);
});

test("a violation without faults ends a simulation search immediately, and the other properties are listed as untested", async () => {
  const told = [];
  const result = await searched(() => broken(), { onFound: (violation) => told.push(violation) });
  expect(result).toMatchObject({ verdict: "failed", schedules: 1, leftOut: [expect.stringMatching(/^the other/)] });
  expect(result.confirmed).toMatchObject({ schedule: { seed: 1, faults: [] }, foundAfter: 1, needsExactTiming: false });
  expect(result.orders.filter(({ follows }) => follows)).toEqual([]);
  expect(told).toEqual([broken().violation]);
});

test("a simulation search finds a bug by pausing a worker past a key's TTL, and shrinks the pause only while the same property still fails", async () => {
  const { verdict, confirmed, doubts } = await searched(({ faults }) => {
    const pause = faults.find(({ name }) => name === "worker-stop");
    if (pause?.ms < 1_000 && pause.ms > 30) return broken("another");
    return pause?.ms > 1_000 && broken();
  });
  expect([verdict, doubts]).toEqual(["failed", {}]);
  expect(confirmed).toMatchObject({ ...broken(), schedule: { faults: [{ ms: 1_100 }] }, needsExactTiming: false });
});

describe("shrinking a simulation's counterexample", () => {
  const lasts = (schedule, name) => schedule.faults.some((fault) => fault.name === name && fault.ms > 1_000);
  const shrunkTo = async (behave, faults) =>
    (await searched(behave, { faults, timeMs: 600 })).confirmed.schedule.faults.map(({ name }) => name);

  test("substitutes a simpler kind of fault only if the search allows that kind", async () => {
    const behave = (schedule) => (lasts(schedule, "partition") || lasts(schedule, "delay-reply")) && broken();
    expect(await shrunkTo(behave, ["partition", "delay-reply"])).toEqual(["delay-reply"]);
    expect(await shrunkTo(behave, ["partition"])).toEqual(["partition"]);
  });

  test("replaces a lost reply plus an outage with a single delay", async () => {
    const behave = (schedule) => {
      if (has(schedule, "reset-after-apply"))
        return has(schedule, "redis-kill(emptied=no)", "UNDO") ? broken() : { commands: commandsNamed("UNDO") };
      // A delay fails only during shrinking, so that the search itself cannot find it first.
      return schedule.faults.some(({ name, ms }) => name === "delay-reply" && isShrinking && ms > 20) && broken();
    };
    let isShrinking = false;
    const options = {
      faults: ["reset-after-apply", "redis-kill(emptied=no)", "delay-reply"],
      onFound: () => (isShrinking = true),
    };
    const { confirmed } = await searched(behave, options);
    expect(confirmed.schedule.faults.map(({ name }) => name)).toEqual(["delay-reply"]);
  });
});

test("a violation that disappears with realistic network delays is marked needsExactTiming", async () => {
  const { confirmed } = await searched((schedule, { follows }) => has(schedule, "reset") && !follows && broken());
  expect(confirmed.needsExactTiming).toBe(true);
});

describe("a recovery command that is sent only after a fault", () => {
  const recovers =
    (first, more = {}) =>
    (schedule) => {
      if (!has(schedule, first)) return {};
      return has(schedule, "reset", "UNDO") ? broken() : { commands: commandsNamed("UNDO"), ...more };
    };
  const options = { timeMs: 600 };

  test("is targeted by the search with a second fault", async () => {
    const { confirmed } = await searched(recovers("worker-terminate"), options);
    expect(confirmed.schedule.faults.map(({ name }) => name)).toEqual(["worker-terminate", "reset"]);
  });

  test.each([
    ["Redis has lost a write", recovers("redis-failover")],
    ["the first fault never struck", recovers("worker-terminate", { struck: [] })],
  ])("is not targeted with a second fault if %s", async (_, behave) => {
    expect(await searched(behave, options)).toMatchObject({ verdict: "passed", covered: { branches: 3 } });
  });
});

describe("a simulated failover that loses a write", () => {
  const needsLoss = (schedule) => has(schedule, "redis-failover") && broken();

  test("is reported as 'not guaranteed' once for each property that it breaks", async () => {
    const { verdict, limits } = await searched((schedule) =>
      has(schedule, "redis-failover", "DEL") ? broken("released") : needsLoss(schedule),
    );
    expect([verdict, limits.map(({ property }) => property)]).toEqual(["passed", ["paid once", "released"]]);
    expect(limits[0].message).toContain("a sent SET, and Redis answered, and failed over");
  });

  test("fails the search if the user explicitly requests that fault", async () => {
    expect(await searched(needsLoss, { faults: ["redis-failover"] })).toMatchObject({ verdict: "failed", limits: [] });
  });

  test("does not mask a bug that a shorter pause triggers without the failover", async () => {
    const isShortPause = ({ name, ms }) => name === "worker-stop" && ms === 500;
    const { verdict, limits } = await searched(
      ({ faults }) => {
        if (faults.some(isShortPause)) return broken();
        if (!faults.some(({ name, ms }) => name === "worker-stop" && ms === 1_100)) return {};
        return has({ faults }, "redis-failover") ? broken() : { commands: commandsNamed("UNDO") };
      },
      { timeMs: 1_000 },
    );
    expect([verdict, limits]).toEqual(["failed", []]);
  });

  /** Searches for a bug that needs two faults, which first occur together in a schedule that also has a failover. */
  async function bugBesideFailover(isAlsoLimit) {
    const { orders } = await searched(undefined, { timeMs: 3_000 });
    const isFailover = ({ name }) => name === "redis-failover";
    const mixed = orders
      .map(({ schedule }) => schedule)
      .find(({ faults }) => faults.length === 3 && faults.filter(isFailover).length === 1);
    const needed = mixed.faults.filter((fault) => !isFailover(fault)).map((fault) => JSON.stringify(fault));
    const isBug = ({ faults }) => needed.every((fault) => JSON.stringify(faults).includes(fault));
    return searched((schedule) => (isBug(schedule) ? broken() : isAlsoLimit && needsLoss(schedule)), { timeMs: 3_000 });
  }

  test.each([
    ["", false],
    [", although it breaks the same property by itself", true],
  ])("does not mask a bug caused by other faults in the same schedule%s", async (_, isAlsoLimit) => {
    const { verdict, confirmed, limits } = await bugBesideFailover(isAlsoLimit);
    expect([verdict, limits.length]).toEqual(["failed", Number(isAlsoLimit)]);
    expect(confirmed.schedule.faults).toHaveLength(2);
    expect(has(confirmed.schedule, "redis-failover")).toBe(false);
  });
});

describe("a busy loop in a simulation search", () => {
  const spins = (hasLoopEnded) => (schedule) =>
    schedule.faults.some(({ name, ms }) => name === "partition" && ms > 1_000) && {
      ...broken("no busy loop"),
      hasLoopEnded,
    };

  test("is reported once without failing the search if it stops when the fault is healed, and later schedules avoid it", async () => {
    const { verdict, limits, orders } = await searched(spins(true), { timeMs: 600 });
    expect([verdict, limits]).toEqual([
      "passed",
      [
        {
          property: "no busy loop",
          message: expect.stringMatching(/a sent SET, and was cut off.*partition was limited to/),
        },
      ],
    ]);
    expect(orders.slice(200).filter(({ schedule }) => spins(true)(schedule))).toEqual([]);
  });

  test("does not hide later findings if it stops when the fault is healed", async () => {
    const behave = (schedule) => spins(true)(schedule) || (schedule.faults.length > 1 && broken());
    expect((await searched(behave, { timeMs: 600 })).confirmed.violation.property).toBe("paid once");
  });

  test.each([
    ["goes on", spins(false), {}],
    ["ends with a fault that the user names", spins(true), { faults: ["partition"] }],
  ])("fails the search if it %s", async (_, behave, options) => {
    expect(await searched(behave, options)).toMatchObject({ verdict: "failed", limits: [] });
  });
});

describe("a simulated violation that does not reproduce in a fresh process", () => {
  const unlessRecorded =
    (recorded) =>
    (schedule, { keeps }, process) =>
      keeps === "timeline" ? recorded(process) : has(schedule, "reset") && broken();

  test.each([
    ["keeps state", () => ({})],
    ["No UDP", () => ({ gap: "No UDP." })],
    ["not deterministic", (process) => ({ timeline: timeline(`SET ${process}`) })],
  ])("is UNKNOWN with the reason '%s'", async (reason, recorded) => {
    const { verdict, doubts, confirmed } = await searched(unlessRecorded(recorded));
    expect([verdict, confirmed]).toEqual(["unknown", undefined]);
    expect(doubts).toEqual({ "paid once": expect.stringContaining(reason) });
  });

  test("is discarded if it was caused by simulated processes sharing loaded npm packages, and the search restarts without sharing them", async () => {
    const result = await searched((schedule, { isFresh }) => !isFresh && has(schedule, "reset") && broken());
    expect(result).toMatchObject({ verdict: "passed", schedules: 201 });
  });
});

describe("a simulation search that found no violation", () => {
  const recording =
    (recorded) =>
    (_, { keeps }, process) =>
      keeps === "timeline" && recorded(process);
  const differs = (first, other) => (process) => ({ timeline: process === 1 ? first : other });

  test.each([
    [
      /was a at 1.0 ms: GET b\. .* it was a at 1.0 ms: GET a\./,
      differs(timeline("SET", "GET a"), timeline("SET", "GET b")),
    ],
    [/was nothing more\. .* it was a at 1.0 ms: GET/, differs(timeline("SET", "GET"), timeline("SET"))],
    [/was a at 1.0 ms: GET\. .* it was nothing more/, differs(timeline("SET"), timeline("SET", "GET"))],
    [/its bytes differed/, differs(timeline("SET"), { ...timeline("SET"), hashes: ["other"] })],
    [/No UDP/, () => ({ gap: "No UDP." })],
    [/keeps state/, () => ({ shape: 2 })],
    [/keeps state/, () => broken()],
  ])("is UNKNOWN if a rerun behaves differently: %s", async (reason, recorded) => {
    const { doubts } = await searched(recording(recorded));
    expect(doubts).toEqual({ [DETERMINISTIC]: expect.stringMatching(reason) });
  });

  test.each([
    [true, "passed"],
    [false, "unknown"],
  ])(
    "tolerates output that differs between runs only if the simulation never reads it (unread: %s, verdict %s)",
    async (isUnread, expected) => {
      const warned = timeline("DeprecationWarning", "SET");
      Object.assign(warned.entries[0], { isUnread });
      expect((await searched(recording(differs(warned, timeline("SET"))))).verdict).toBe(expected);
    },
  );

  test("goes on to find a bug that was hidden because the simulated processes shared loaded npm packages", async () => {
    const { verdict } = await searched(
      (schedule, { isFresh }) => isFresh && { shape: 2, ...(has(schedule, "reset") && broken()) },
    );
    expect(verdict).toBe("failed");
  });
});

test("a simulation search uses extra cores only if it is long, and gives the same result with them", async () => {
  const used = ({ orders }) => new Set(orders.filter(({ keeps }) => !keeps).map(({ process }) => process)).size;
  expect(used(await searched(undefined, { cores: 3, timeMs: 299 }))).toBe(1);
  const [one, three] = [
    await searched(undefined, { timeMs: 600 }),
    await searched(undefined, { cores: 3, timeMs: 600 }),
  ];
  expect([used(one), used(three)]).toEqual([1, 3]);
  expect({ ...three, orders: [] }).toEqual({ ...one, orders: [] });
});

test.each([{ timeMs: 3 }, { schedules: 4 }])(
  "a simulation search reports its progress against the budget %j",
  async (budget) => {
    const told = [];
    await searched(undefined, { ...budget, onProgress: (progress) => told.push(progress) });
    expect(told.at(-1)).toEqual({ phase: "searching", schedules: 4, cpuMs: 3, budget });
  },
);

describe("a simulation search that continues after its first finding", () => {
  /** Lists the causes that a search reports when every fault violates the same property in the same way. */
  async function listCauses(causeOf) {
    const behave = ({ faults, passesOver = [] }) => {
      if (faults.length === 0) return {};
      const violation = { ...broken().violation, kind: "stuck", causes: faults.map(causeOf) };
      return passesOver.some((key) => coversFinding(key, violation)) ? { passedOver: [violation] } : { violation };
    };
    const { confirmed, further = [] } = await searched(behave, {
      goesOn: true,
      faults: ["reset", "reset-after-apply"],
    });
    return [confirmed, ...further].map(({ violation }) => violation.causes.join());
  }

  test("lists one finding per cause, regardless of which faults triggered it", async () => {
    expect(await listCauses(() => "Redis")).toEqual(["Redis"]);
    expect(await listCauses(({ at }) => (at.command === "DEL" ? "PostgreSQL" : "Redis"))).toEqual([
      "Redis",
      "PostgreSQL",
    ]);
  });

  test("lists at most three findings of one property and kind", async () => {
    expect(await listCauses(({ name, at }) => `${name} ${at.command}`)).toHaveLength(3);
  });
});
