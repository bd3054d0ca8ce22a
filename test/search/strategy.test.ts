import { expect, test } from "vitest";
import { randomStream } from "../../harness/core/random-stream.ts";
import { drawReorderingDelays } from "../../harness/search/overtaking.ts";
import { chooseFaultDurationsMs, FaultSearchStrategy, listFaultVariants } from "../../harness/search/strategy.ts";
import { commandsNamed } from "./fake-runs.ts";

const times = (over) => ({ ttlsMs: [], timeoutsMs: [], windowMs: 60_000, ...over });
const variants = [{ name: "reset" }, { name: "worker-stop", ms: 1_000 }];
const told = ({ faults }) => faults.map(({ name, at }) => `${name} ${at.command}${at.nth}`).join(", ");

/** Draws `count` schedules sequentially. `reveals` returns the commands that a schedule shows after its last fault. */
const drawn = (strategy, count, reveals = () => []) =>
  Array.from({ length: count }, () => {
    const schedule = strategy.next();
    strategy.learn(schedule, reveals(schedule));
    return schedule;
  });

test.each([100, 1_000, 30_000])(
  "the search chooses a fault duration just above an observed TTL or timeout of %i ms",
  (ms) => {
    for (const set of [{ ttlsMs: [ms] }, { timeoutsMs: [ms] }])
      expect(chooseFaultDurationsMs(times(set)).filter((length) => length > ms && length < 1.2 * ms)).toHaveLength(1);
  },
);

test.each([
  ["a short one and the whole window", {}, [60_000, 30]],
  ["TTLs first, timeouts last", { ttlsMs: [1_000], timeoutsMs: [500] }, [1_100, 60_000, 30, 550]],
  ["the two shortest", { ttlsMs: [9_000, 1_000, 500] }, [550, 1_100, 60_000, 30]],
  ["one for times that are close", { ttlsMs: [500, 600, 1_000], timeoutsMs: [450] }, [550, 1_100, 60_000, 30]],
  ["two for times that are not", { ttlsMs: [500, 601] }, [550, 662, 60_000, 30]],
  ["none for a time within the short length", { ttlsMs: [27, 500, 1_000] }, [550, 1_100, 60_000, 30]],
  ["none for a time past the window", { ttlsMs: [1_000], windowMs: 500 }, [500, 30]],
  ["none for an empty window", { windowMs: 0 }, [30]],
])("the search derives its fault durations from the observed TTLs and timeouts: %s", (_, over, lengths) => {
  expect(chooseFaultDurationsMs(times(over))).toEqual(lengths);
});

test("the search orders its faults so that each kind is tried once before any is varied, and gives durations only to faults that last", () => {
  expect(listFaultVariants(["worker-kill", "worker-clock", "partition", "reset"], [30, 900])).toEqual([
    { name: "worker-kill" },
    { name: "worker-clock", ms: 900 },
    { name: "partition", ms: 30 },
    { name: "reset" },
    { name: "worker-kill", isBefore: true },
    { name: "worker-clock", ms: -900 },
    { name: "partition", ms: 900 },
  ]);
  for (const name of ["worker-stop", "delay-request", "delay-reply", "redis-kill(emptied=no)"])
    expect(listFaultVariants([name], [30])).toEqual([{ name, ms: 30 }]);
});

test("the search first tries each fault at one command of each kind, and then uses every second schedule for the remaining commands", () => {
  const schedules = drawn(new FaultSearchStrategy(7, commandsNamed("SET", "SET", "DEL"), variants), 8).map(told);
  expect(schedules.slice(0, 4)).toEqual(["reset SET1", "reset DEL1", "worker-stop SET1", "worker-stop DEL1"]);
  expect([schedules[5], schedules[7]]).toEqual(["reset SET2", "worker-stop SET2"]);
});

test("the search counts a command as covered once every fault has run at it, not once they are all scheduled", () => {
  const strategy = new FaultSearchStrategy(7, commandsNamed("SET", "SET", "DEL"), [
    ...variants,
    { name: "worker-stop", ms: 30 },
  ]);
  const schedules = Array.from({ length: 12 }, () => strategy.next());
  const counts = schedules.map((schedule) => {
    const before = strategy.covered.commandsCovered;
    strategy.learn(schedule, []);
    return before;
  });
  expect(counts).toEqual([0, 0, 0, 0, 0, 1, 2, 2, 2, 2, 2, 2]);
  expect(strategy.covered).toEqual({
    faults: ["reset", "worker-stop"],
    variants: 3,
    branches: 2,
    commands: 3,
    commandsCovered: 3,
    kinds: 2,
    kindsCovered: 2,
  });
});

test("the search injects further faults into code that runs only after a fault, up to five per schedule", () => {
  const reveals = ({ faults }) => (faults.length > 0 ? commandsNamed(`UNDO-${faults.length}-`) : []);
  const schedules = drawn(new FaultSearchStrategy(7, commandsNamed("SET"), variants), 100, reveals);
  const places = schedules.map(({ faults }) => faults.map(({ at }) => at.command).join(" "));
  const deepest = ["SET", "UNDO-1-", "UNDO-2-", "UNDO-3-", "UNDO-4-"];
  expect(new Set(places)).toEqual(new Set([0, 1, 2, 3, 4, 5].map((depth) => deepest.slice(0, depth).join(" "))));
  const count = (wanted) => places.filter((place) => place === wanted).length;
  expect(count("SET UNDO-1-")).toBeGreaterThan(count("SET UNDO-1- UNDO-2-"));
});

test("to inject a fault into a code branch, the search starts from the schedule and seed that reach that branch with the fewest faults", () => {
  const strategy = new FaultSearchStrategy(7, commandsNamed("SET"), variants);
  const [{ at }] = commandsNamed("SET");
  for (const [seed, depth] of [
    [1, 2],
    [2, 1],
    [3, 2],
    [4, 1],
  ])
    strategy.learn({ seed, faults: Array(depth).fill({ name: "reset", at }) }, commandsNamed("UNDO"));
  const attacks = drawn(strategy, 100).filter((schedule) => told(schedule).includes("UNDO"));
  expect(new Set(attacks.map(({ seed }) => seed))).toEqual(new Set([2, 4]));
});

test("at a newly reached code branch, the search first tries each fault with its standard duration, and then with random durations of at least 10 ms", () => {
  const strategy = new FaultSearchStrategy(7, commandsNamed("SET"), variants);
  strategy.learn({ seed: 8, faults: [] }, commandsNamed("UNDO"));
  const faults = drawn(strategy, 400).flatMap(({ seed, faults }) => (seed === 8 ? faults : []));
  expect(faults.slice(0, 2).map(({ at, ...variant }) => variant)).toEqual(expect.arrayContaining(variants));
  expect(faults.filter(({ name }) => name === "reset").every((fault) => !("ms" in fault))).toBe(true);
  const lengths = faults.flatMap(({ ms }) => ms ?? []).sort((a, b) => a - b);
  expect(lengths[0]).toSatisfy((ms) => ms >= 10 && ms < 20);
  expect(lengths.at(-1)).toBe(1_000);
});

test("the search combines faults even if they reach no new code branch, and some schedules only change the seed", () => {
  const schedules = drawn(new FaultSearchStrategy(7, commandsNamed(..."ABCDEFGHIJ"), variants), 1_000);
  const withFaults = (count) => schedules.filter(({ faults }) => faults.length === count);
  for (const count of [0, 2, 3, 4]) expect(withFaults(count).length).toBeGreaterThan(20);
  expect(new Set(withFaults(0).map(({ seed }) => seed)).size).toBe(withFaults(0).length);
  expect(new Set(withFaults(2).map(({ seed }) => seed === 7))).toEqual(new Set([true, false]));
});

test("the search never generates the same schedule twice", () => {
  const schedules = drawn(new FaultSearchStrategy(7, commandsNamed("SET", "DEL"), variants), 300);
  expect(new Set(schedules.map((schedule) => JSON.stringify(schedule))).size).toBe(300);
});

test("the search repeats a fault at each retry of a command, although retries reach no new code branch", () => {
  const retryAfter = ({ faults }) => commandsNamed(...Array(faults.length + 1).fill("INCR")).slice(-1);
  const schedules = drawn(new FaultSearchStrategy(7, commandsNamed("INCR"), variants), 30, retryAfter).map(told);
  expect(schedules).toContain("reset INCR1, reset INCR2, reset INCR3");
});

test("the search delays a command until a conflicting one from another process has run", () => {
  const commands = [
    ["a", "SET row", ["redis", "write"]],
    ["b", "GET other", ["redis"]],
    ["c", "GET row", ["redis"]],
  ].map(([process, command, traits], index) => ({
    at: { process, command, nth: 1 },
    kind: command,
    branch: command,
    traits,
    atMs: 100 * index,
  }));
  const random = randomStream(1, "test");
  const drawnFaults = Array.from({ length: 50 }, () => drawReorderingDelays(commands, 2, random)).flat();
  expect(new Set(drawnFaults.map(({ at, name, ms }) => `${at.process} ${name} ${ms}`))).toEqual(
    new Set(["a delay-request 210"]),
  );
});

test("a search without faults to inject, or without commands to target, varies only the seed", () => {
  for (const strategy of [
    new FaultSearchStrategy(7, [], variants),
    new FaultSearchStrategy(7, commandsNamed("SET"), []),
  ])
    expect(new Set(drawn(strategy, 20).map(told))).toEqual(new Set([""]));
});

test("a fault search generates the same schedules from the same seed, and different ones from another seed", () => {
  const of = (seed) => drawn(new FaultSearchStrategy(seed, commandsNamed("SET", "DEL"), variants), 30).map(told);
  expect(of(1)).toEqual(of(1));
  expect(of(1)).not.toEqual(of(2));
});

test("a fault search tracks at most 2,000 code branches", () => {
  const many = Array.from({ length: 2_001 }, (_, index) => commandsNamed(`C${index}`)[0]);
  expect(new FaultSearchStrategy(7, many, variants).covered.branches).toBe(2_000);
});

test("a fault targets only commands that it applies to, starting with the first of each kind", () => {
  const commands = commandsNamed("GET", "EVAL", "EVAL").map((command, index) => ({
    ...command,
    traits: index === 2 ? ["hash"] : [],
  }));
  const strategy = new FaultSearchStrategy(7, commands, [
    { name: "redis-script-flush" },
    { name: "redis-oom", ms: 30 },
  ]);
  expect(strategy.isFirstPassOver).toBe(false);
  expect(drawn(strategy, 1).map(told)).toEqual(["redis-script-flush EVAL2"]);
  expect([strategy.isFirstPassOver, strategy.covered.faults]).toEqual([true, ["redis-script-flush"]]);
  expect(new Set(drawn(strategy, 50).map(told))).toEqual(new Set(["", "redis-script-flush EVAL2"]));
});
