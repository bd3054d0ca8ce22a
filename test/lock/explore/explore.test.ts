import { availableParallelism } from "node:os";
import { expect, test } from "vitest";
import { UnavailableError } from "../../../harness/core/errors.ts";
import { exploreLock } from "../../../harness/lock/explore/explore.ts";
import { NotSimulatedError } from "../../../harness/simulation/redis/gaps.ts";
import { verdictOf } from "../../../harness/verdict/verdict.ts";
import { finding, held, holder, lock, notTested, outcomeWith } from "./fake-outcomes.ts";

const twoHolders = { findings: [{ ...finding("exclusion", "broken promise"), property: "mutual exclusion" }] };
const has = ({ faults }, name) => faults.some((fault) => fault.name === name);
const known = {
  schedule: { workers: 1, jobs: [], faults: [], seed: 0 },
  defect: { tag: "exclusion: broken promise", seed: 1, foundAfter: 1 },
};

/**
 * Explores a fake lock whose schedules take 1 ms each. `behave` is called with each schedule and the number of its
 * process.
 */
async function explored(behave = () => {}, { observed, ...options } = {}) {
  const processes = [];
  const start = () => {
    const process = { isRunning: true, runs: 0 };
    const number = processes.push(process);
    const functions = {
      load: (_, tag) => Object.assign(process, { isLoaded: true, tag }),
      observe: () => ({ renewal: "none", holder, ownLeaseMs: 0, warnings: [], ...observed }),
      run(schedule) {
        if (!process.isLoaded) throw new Error("not loaded");
        process.runs += 1;
        return {
          outcome: outcomeWith({ properties: [held("mutual exclusion")], ...behave(schedule, number) }),
          cpuMs: 1,
        };
      },
    };
    return { call: async (name, ...args) => functions[name](...args), end: () => (process.isRunning = false) };
  };
  const all = { seed: 1, budget: { schedules: 60 }, signal: new AbortController().signal, ...options };
  const result = await exploreLock({ lock }, all, start).finally(() =>
    expect(processes.filter(({ isRunning }) => isRunning)).toEqual([]),
  );
  return { ...result, processes, verdict: verdictOf(result.properties) };
}

test("a lock without findings passes the search, which then measures the longest pause, delay and clock jump that it survives", async () => {
  const phases = new Set();
  const { verdict, margins, warnings } = await explored((schedule) => ({ broke: has(schedule, "redis-pause") }), {
    observed: { ownLeaseMs: 30_000, warnings: ["Cannot tell."] },
    onProgress: ({ phase }) => phases.add(phase),
  });
  expect([verdict, warnings, [...phases]]).toEqual(["passed", ["Cannot tell."], ["searching", "measuring margins"]]);
  expect(margins.map(({ fault, breaksMs }) => [fault, breaksMs])).toEqual([
    ["long job", null],
    ["worker-stop", null],
    ["redis-pause", 50],
    ["delay-reply", null],
    ["worker-clock forward", null],
    ["worker-clock back", null],
    ["worker-kill", null],
  ]);
});

test("measuring the longest faults that a lock survives gets half of the search time, and warns if that is too little", async () => {
  expect(await explored(undefined, { budget: { timeMs: 9 } })).toMatchObject({
    margins: { length: 1 },
    warnings: [expect.stringContaining("--time")],
  });
  expect((await explored(undefined, { budget: { timeMs: 10 } })).margins).toHaveLength(2);
});

test.each([{ isBrief: true }, { known }, { observed: { holder: undefined } }])(
  "a lock search with the options %j does not measure how much delay the lock tolerates",
  async (options) => {
    expect((await explored(undefined, options)).margins).toEqual([]);
  },
);

test("a violation fails the lock only if a fresh process shows it too", async () => {
  const told = [];
  expect(await explored(() => twoHolders, { onDefects: (all) => told.push(all.length) })).toMatchObject({
    verdict: "failed",
    processes: { length: 2 },
  });
  expect(told).toEqual([1]);
  expect(await explored((_, process) => process === 1 && twoHolders)).toMatchObject({
    verdict: "unknown",
    defects: [],
  });
});

test("a lock cannot pass if its fault-free run is inconclusive", async () => {
  const { properties } = await explored(undefined, { observed: { doubt: "No release." } });
  expect(properties).toEqual([notTested("mutual exclusion", "No release.")]);
});

test("a regression test for one lock defect can pass with untested properties, unless nothing was tested", async () => {
  const partly = () => ({ properties: [held("mutual exclusion"), notTested("fencing")] });
  expect((await explored(partly)).verdict).toBe("unknown");
  expect((await explored(partly, { known })).verdict).toBe("passed");
  expect((await explored(() => ({ properties: [notTested("fencing")] }), { known })).properties).toEqual([
    notTested("fencing"),
  ]);
});

test("in a regression test, every search process is told which kind of finding to look for", async () => {
  const { verdict, processes } = await explored(() => twoHolders, { known });
  expect([verdict, ...processes.map(({ tag }) => tag)]).toEqual(["failed", known.defect.tag, known.defect.tag]);
});

test("a lock search that reaches a command it cannot simulate ends as UNKNOWN, or as FAILED if it had found a defect, and rethrows other errors", async () => {
  const throwing = (error, before) => (schedule) => {
    if (has(schedule, "redis-oom")) throw error;
    return before;
  };
  const gap = new NotSimulatedError("GEOADD");
  const unknown = await explored(throwing(gap));
  expect(unknown).toMatchObject({ verdict: "unknown", gap: gap.message, defects: [], margins: [], warnings: [] });
  expect(unknown).toMatchObject({ leftOut: [], further: [], limits: [], suspicions: [] });
  expect(unknown.tried.schedules).toBeGreaterThan(1);
  const reentered = { findings: [finding("exclusion", "same holder")] };
  expect((await explored(throwing(gap, reentered))).verdict).toBe("failed");
  const udp = new UnavailableError("The package statsd calls dgram.Socket.send, which cannot be simulated.");
  expect((await explored(throwing(udp, reentered))).verdict).toBe("failed");
  expect((await explored(throwing(udp))).gap).toBe(udp.message);
  await expect(explored(throwing(new Error("a bug")))).rejects.toThrow("a bug");
  await expect(explored(undefined, { signal: AbortSignal.abort(new Error("stopped")) })).rejects.toThrow("stopped");
});

test.each([
  [{ budget: { timeMs: 7_999 } }, 1],
  [{ budget: { timeMs: 8_000 } }, Math.min(2, availableParallelism())],
  [{ budget: { schedules: 799 } }, 1],
  [{ budget: { schedules: 800 } }, Math.min(2, availableParallelism())],
  [{ budget: { schedules: 800 }, known }, 1],
  [{ cores: 3 }, 3],
])("a search with %j uses %i processes", async (options, count) => {
  const endEarly = () => {
    throw new NotSimulatedError("GEOADD");
  };
  expect((await explored(endEarly, options)).processes).toHaveLength(count);
});
