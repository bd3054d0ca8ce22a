// @module-tag gate

import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import { numbered, type PlannedFault } from "../../harness/contracts/fault.ts";
import { driveFaults } from "../../harness/faults/driver.ts";
import type { CommandWatch, FaultDefinition, FaultNetwork } from "../../harness/faults/fault.ts";
import type { Journal, JournalEntry } from "../../harness/history/journal.ts";
import type { RunningTopology } from "../../harness/redis/topologies/topology.ts";

const topology: RunningTopology = {
  nodes: [],
  clientNodes: [],
  async reset() {},
  async stop() {},
  unplannedExit: new Promise(() => {}),
};
const startNs = process.hrtime.bigint();
const nowNs = () => Number(process.hrtime.bigint() - startNs);

function planned(fault: Partial<PlannedFault> & Pick<PlannedFault, "trigger">): PlannedFault {
  return { id: "f1", name: "test-fault", targets: ["worker:1"], parameters: {}, ...fault };
}

/** Creates stub nodes or workers. The fault driver needs only their names. */
const named = (kind: string) => numbered(kind, 4).map((name) => ({ name })) as never[];

/** Creates a fault driver whose stub fault logs each injection and healing. */
function driver(
  faults: PlannedFault[],
  {
    injectFails,
    healFails,
    before,
    ...more
  }: {
    before?: (fault: PlannedFault) => Promise<void>;
    injectFails?: Error;
    healFails?: Error;
    isControl?: boolean;
    keepsGaps?: boolean;
    network?: FaultNetwork;
    group?: FaultDefinition["group"];
    definition?: Partial<FaultDefinition>;
    topology?: Partial<RunningTopology>;
    fulfilled?: () => AbortSignal;
    now?: () => number;
  } = {},
) {
  const log: string[] = [];
  const events: JournalEntry[] = [];
  const journal: Journal = {
    now: more.now ?? nowNs,
    record(entry) {
      events.push(entry);
      log.push(`${entry.outcome} ${(entry.detail as { id: string }).id}${entry.error ? `: ${entry.error}` : ""}`);
    },
    recordJson() {},
    flush() {},
    close() {},
  };
  const definition: FaultDefinition = {
    name: "test-fault",
    group: more.group ?? "worker",
    summary: "",
    parameters: { grace: { type: "duration", summary: "", default: "5s" } },
    targets: ["worker"],
    lasts: true,
    style: { colour: "worker", pattern: "solid" },
    effects: ({ speed }) => (speed === undefined ? { worker: "stopped" } : { clock: { of: "worker" } }),
    async inject(_system, fault) {
      if (injectFails) throw injectFails;
      await before?.(fault);
      return {
        injectedAtNs: process.hrtime.bigint(),
        async heal() {
          if (healFails) throw healFails;
          return process.hrtime.bigint();
        },
      };
    },
  };
  const abort = new AbortController();
  const driven = driveFaults({
    faults,
    journal,
    startNs,
    roundMs: 60,
    signal: abort.signal,
    definitionOf: () => ({ ...definition, ...more.definition }),
    fulfilled: more.fulfilled,
    system: {
      nodes: named("node"),
      topology: { ...topology, ...more.topology },
      workers: named("worker"),
      network: more.network,
    },
    isControl: more.isControl,
    keepsGaps: more.keepsGaps,
  });
  return { driven, log, events, abort };
}

test("a scheduled fault is injected at its time and healed after its duration", async () => {
  const { driven, log, events } = driver([planned({ trigger: { kind: "at", atMs: 5 }, forMs: 10 })]);
  const loadStart = nowNs();
  driven.start(loadStart);
  await driven.allOver();
  expect(log).toEqual(["inject f1", "heal f1"]);
  const [inject, heal] = events;
  expect(inject!.atNs! - loadStart).toBeGreaterThanOrEqual(3e6);
  expect(heal!.atNs! - inject!.atNs!).toBeGreaterThanOrEqual(8e6);
});

test("a fault that starts late delays the one planned after it, but not one planned to overlap it", async () => {
  const faults = [
    planned({ id: "late", trigger: { kind: "at", atMs: 5 }, forMs: 10 }),
    planned({ id: "overlapping", trigger: { kind: "at", atMs: 10 }, forMs: 1 }),
    planned({ id: "next", trigger: { kind: "at", atMs: 45 }, forMs: 1 }),
  ];
  const before = async ({ id }) => {
    if (id === "late") await vi.waitUntil(() => log.includes("heal overlapping"), { timeout: 20_000, interval: 60 });
  };
  const { driven, log, events } = driver(faults, { before, keepsGaps: true });
  driven.start();
  await driven.allOver();
  expect(log).toEqual(["overlapping", "late", "next"].flatMap((id) => [`inject ${id}`, `heal ${id}`]));
  expect(events[4].atNs - events[3].atNs).toBeGreaterThanOrEqual(20e6);
});

test.each([
  [{}, 5_000],
  [{ grace: 0 }, 0],
])("a fault's missing parameters get their defaults when a stored plan has %j", async (parameters, grace) => {
  const injected: PlannedFault[] = [];
  const before = async (fault: PlannedFault) => void injected.push(fault);
  await driver([planned({ trigger: { kind: "at", atMs: 0 }, parameters })], { before }).driven.injectInitial();
  expect(injected).toMatchObject([{ parameters: { grace } }]);
});

test("the history events for a fault's injection and healing record what it does with its parameters, such as stopping a worker", async () => {
  const trigger = { kind: "at", atMs: 0 } as const;
  const fast = planned({ trigger, id: "f2", parameters: { speed: 2 }, forMs: 1 });
  const { driven, events } = driver([planned({ trigger, forMs: 1 }), fast]);
  await driven.injectInitial();
  driven.start(nowNs());
  await driven.allOver();
  const effects = events.map(({ detail }) => [detail?.id, detail?.action, detail?.effects]);
  expect(effects).toHaveLength(4);
  expect(effects).toContainEqual(["f1", "inject", { worker: "stopped" }]);
  expect(effects).toContainEqual(["f1", "heal", { worker: "stopped" }]);
  expect(effects).toContainEqual(["f2", "inject", { clock: { of: "worker" } }]);
});

test("a fault at time 0 without a duration is active from before the workload starts until it ends", async () => {
  const { driven, log } = driver([planned({ trigger: { kind: "at", atMs: 0 } })]);
  await driven.injectInitial();
  expect(log).toEqual(["inject f1"]);
  expect(driven.active()).toEqual(["test-fault"]);
  driven.start(nowNs());
  await driven.allOver();
  expect(log).toEqual(["inject f1", "heal f1"]);
  expect(driven.active()).toEqual([]);
});

test("the workload starts even if one initial fault's injection is blocked until another heals", async () => {
  const trigger = { kind: "at", atMs: 0 } as const;
  const stop = planned({ trigger, forMs: 1 });
  const order = planned({ trigger, id: "f2", forMs: 1 });
  const { driven, log } = driver([stop, order], {
    before: async ({ id }) => {
      while (id === "f2" && !log.includes("heal f1")) await new Promise((resolve) => setTimeout(resolve, 1));
    },
  });
  await driven.injectInitial();
  expect(log).toEqual(["inject f1"]);
  driven.start(nowNs());
  await driven.allOver();
  expect(log).toEqual(["inject f1", "heal f1", "inject f2", "heal f2"]);
});

test("a fault triggered by a worker's nth lock grant fires once, and tells that worker to pause at the grant", async () => {
  const fault = planned({ trigger: { kind: "on", event: "grant", nth: 3, afterMs: 0 }, forMs: 1 });
  const { driven, log } = driver([fault]);
  expect(driven.triggersFor(1)).toEqual([{ faultId: "f1", event: "grant", nth: 3, stopHere: true }]);
  expect(driven.triggersFor(2)).toEqual([]);
  // A clock fault needs its worker to keep running.
  const [clock] = driver([{ ...fault, parameters: { speed: 2 } }]).driven.triggersFor(1);
  expect(clock).toMatchObject({ stopHere: false });
  driven.start(nowNs());
  expect(driven.triggered({ faultId: "f1", event: "grant", atNs: 1, stopsHere: false })).toBe(true);
  await driven.allOver();
  expect(log).toEqual(["inject f1", "heal f1"]);
  expect(driven.triggered({ faultId: "f1", event: "grant", atNs: 2, stopsHere: false })).toBe(false);
});

test("an event-triggered fault on a Redis node counts the events of all workers together", async () => {
  const fault = planned({ targets: ["node:1"], trigger: { kind: "on", event: "grant", nth: 2, afterMs: 0 }, forMs: 1 });
  const { driven, log } = driver([fault]);
  expect(driven.triggersFor(4)).toEqual([{ faultId: "f1", event: "grant", nth: 0, stopHere: false }]);
  driven.start(nowNs());
  driven.triggered({ faultId: "f1", event: "grant", atNs: 1, stopsHere: false });
  expect(log).toEqual([]);
  driven.triggered({ faultId: "f1", event: "grant", atNs: 2, stopsHere: false });
  await driven.allOver();
  expect(log).toEqual(["inject f1", "heal f1"]);
});

test("a fault is not injected into a server on which the same kind of fault is active", async () => {
  const trigger = { kind: "on", event: "grant", nth: 1, afterMs: 0 } as const;
  const faults = ["f1", "f2"].map((id) => planned({ id, targets: ["node:1"], trigger, forMs: 1 }));
  const { driven, log } = driver(faults, { group: "redis" });
  driven.start(nowNs());
  for (const { id } of faults) driven.triggered({ faultId: id, event: "grant", atNs: 1, stopsHere: false });
  await driven.allOver();
  expect(log.toSorted()).toEqual([
    "heal f1",
    "inject f1",
    "inject f2: another test-fault fault is already active on this server",
  ]);
});

test("the fault driver records a trigger that never fired, a failed injection and a failed healing", async () => {
  const never = driver([planned({ trigger: { kind: "on", event: "extend", nth: 1, afterMs: 0 } })]);
  never.driven.start(nowNs());
  await never.driven.allOver();
  expect(never.log).toEqual(["inject f1: its trigger, extend number 1, never occurred"]);

  const fault = planned({ trigger: { kind: "at", atMs: 1 }, forMs: 1 });
  const failing = driver([fault], { injectFails: new Error("no such process") });
  failing.driven.start(nowNs());
  await failing.driven.allOver();
  expect(failing.log).toEqual(["inject f1: no such process"]);

  const unhealed = driver([fault], { healFails: new Error("does not answer") });
  unhealed.driven.start(nowNs());
  await unhealed.driven.allOver();
  expect(unhealed.log).toEqual(["inject f1", "heal f1: does not answer"]);
});

test("aborting a run heals the active faults and injects no more", async () => {
  const { driven, log, abort } = driver([
    planned({ trigger: { kind: "at", atMs: 0 } }),
    planned({ id: "f2", trigger: { kind: "at", atMs: 50 }, forMs: 5 }),
  ]);
  await driven.injectInitial();
  driven.start(nowNs());
  abort.abort();
  await driven.allOver();
  await driven.healAll();
  expect(log).toEqual(["inject f1", "heal f1"]);
});

const atStart = { kind: "at", atMs: 0 } as const;
const onGrant = { kind: "on", event: "grant", nth: 1, afterMs: 0 } as const;

test("healAll heals faults in reverse order even if some fail, and disables the remaining triggers", async () => {
  const faults = ["f1", "f2", "f3"].map((id) => planned({ id, trigger: atStart }));
  for (const healFails of [undefined, new Error("no")]) {
    const { driven, log } = driver([...faults, planned({ id: "f4", trigger: onGrant })], { healFails });
    await driven.injectInitial();
    await driven.healAll();
    expect(log.slice(3)).toEqual(["f3", "f2", "f1"].map((id) => `heal ${id}${healFails ? ": no" : ""}`));
    expect(driven.active()).toEqual([]);
    expect(driven.triggered({ faultId: "f4" })).toBe(false);
  }
});

test.each([
  [{ worker: "killed" }, 0, true],
  [{ worker: "killed" }, 1, false],
  [{ worker: "told to end" }, 0, false],
])(
  "a worker suspends itself at a fault's trigger event if it is to be killed immediately (effect %j, delay %i ms, suspends: %s)",
  (effects, afterMs, stopHere) => {
    const faults = [planned({ trigger: { ...onGrant, afterMs } }), planned({ id: "f2", trigger: atStart })];
    const { driven } = driver(faults, { definition: { effects: () => effects } });
    expect(driven.triggersFor(1)).toMatchObject([{ stopHere }]);
  },
);

test("a fault that targets both a worker and a node counts the trigger events of all workers together", () => {
  const { driven } = driver([planned({ trigger: onGrant, targets: ["worker:1", "node:1"] })]);
  expect(driven.triggersFor(2)).toMatchObject([{ nth: 0 }]);
});

describe("the fault driver with fake timers", () => {
  beforeEach(() => void vi.useFakeTimers({ now: 1_000, toFake: ["setTimeout", "clearTimeout", "Date"] }));
  afterEach(() => void vi.useRealTimers());
  const now = () => Date.now() * 1e6;
  const inject = async () => ({ heal: async () => {} });

  /** Runs a round of 60 ms. `eventsMs` gives the time of each fault's trigger event. */
  async function round(faults, { eventsMs = {}, abortMs = 500, definition = {}, ...more } = {}) {
    const { driven, events, abort } = driver(faults, { now, definition: { inject, ...definition }, ...more });
    const beganNs = now();
    await driven.injectInitial();
    driven.start(beganNs);
    for (const [faultId, ms] of Object.entries(eventsMs)) setTimeout(() => driven.triggered({ faultId }), ms);
    setTimeout(() => abort.abort(), abortMs);
    await vi.runAllTimersAsync();
    await driven.allOver();
    const told = events.map(
      ({ outcome, detail, atNs, error }) => `${error ? "no " : ""}${outcome} ${detail.id} ${(atNs - beganNs) / 1e6}`,
    );
    return { told, events, beganNs };
  }
  const at20 = planned({ trigger: { kind: "at", atMs: 20 } });
  const late = planned({ trigger: { ...onGrant, afterMs: 10 }, forMs: 5 });

  test("heals a fault without a duration when the workload ends, or earlier if the caller's fulfilled() signal aborts", async () => {
    expect((await round([at20])).told).toEqual(["inject f1 20", "heal f1 60"]);
    const served = new AbortController();
    setTimeout(() => served.abort(), 30);
    expect((await round([at20], { fulfilled: () => served.signal })).told).toEqual(["inject f1 20", "heal f1 30"]);
  });

  test("ignores a trigger event that occurs after the workload ends", async () => {
    expect((await round([late], { eventsMs: { f1: 59 } })).told).toEqual(["inject f1 69", "heal f1 74"]);
    expect((await round([late], { eventsMs: { f1: 61 } })).told).toEqual(["no inject f1 60"]);
  });

  test("records an error for a trigger that never fired, even in a no-lock baseline, unless the run was aborted", async () => {
    expect((await round([late], { abortMs: 30 })).told).toEqual([]);
    expect((await round([late], { abortMs: 30, eventsMs: { f1: 25 } })).told).toEqual([]);
    expect((await round([late], { isControl: true })).told).toEqual(["no inject f1 60"]);
  });

  test("does not inject a fault before its nth trigger event", async () => {
    const second = planned({ targets: ["node:1"], trigger: { ...onGrant, nth: 2 } });
    expect((await round([second], { eventsMs: { f1: 5 } })).told).toEqual(["no inject f1 60"]);
  });

  test("records a lasting fault's start when inject() returns, and an instantaneous fault's start when inject() is called", async () => {
    const slowly = (injection) => () => new Promise((resolve) => setTimeout(resolve, 3, injection));
    const lasting = await round([at20], { definition: { inject: slowly(await inject()) } });
    expect([lasting.told[0], lasting.events[0].detail.doneAtNs]).toEqual(["inject f1 23", undefined]);
    const { told, events, beganNs } = await round([at20], { definition: { lasts: false, inject: slowly({}) } });
    expect([told, events[0].detail.doneAtNs - beganNs]).toEqual([["inject f1 20"], 23e6]);
  });

  test("records the start and end times that a fault's implementation reports, along with the planned time", async () => {
    const definition = { inject: async () => ({ injectedAtNs: startNs + 7n, heal: async () => startNs + 9n }) };
    const { events } = await round([{ ...at20, targets: ["node:1", "node:2"] }], { definition });
    const detail = { name: "test-fault", target: "node:1 node:2", plannedAtMs: 20 };
    expect(events).toMatchObject([7, 9].map((atNs) => ({ op: "fault", phase: "info", atNs, detail })));
    expect(events[0].detail.inCluster).toBeUndefined();
    const inCluster = await round([late], { topology: { cluster: {} } });
    expect(inCluster.events[0].detail).toMatchObject({ inCluster: true, plannedAtMs: null });
  });

  test.each([
    ["the same fault, on a server of both", true, {}],
    ["the first has ended", false, { first: { forMs: 5 } }],
    ["another fault", false, { second: { name: "other" } }],
    ["another server", false, { second: { targets: ["node:3"] } }],
    ["both are planned at times", false, { second: { trigger: { kind: "at", atMs: 30 } } }],
    [
      "only the first waits for an event",
      true,
      { first: { trigger: onGrant }, second: { trigger: { kind: "at", atMs: 30 } } },
    ],
    ["a fault of workers", false, { group: "worker" }],
  ])(
    "rejects only conflicting overlaps of two faults (%s, rejected: %s)",
    async (_, isRefused, { first, second, group = "redis" }) => {
      const faults = [
        { ...at20, targets: ["node:1", "node:2"], ...first },
        planned({ id: "f2", targets: ["node:2"], trigger: onGrant, ...second }),
      ];
      const { told } = await round(faults, { group, eventsMs: { f1: 20, f2: 30 } });
      expect(told).toContain(`${isRefused ? "no " : ""}inject f2 30`);
    },
  );
});

describe("a fault triggered by a Redis command", () => {
  /** A stub network on which the test decides when a watched command arrives. */
  function watchedNetwork() {
    const log: string[] = [];
    const watches: (CommandWatch & { come(): void })[] = [];
    const network: FaultNetwork = {
      setFault: async () => ({ atNs: 0n }),
      clearFault: async () => ({ atNs: 0n }),
      async onCommand(id, watch, come) {
        watches.push({ ...watch, come });
        return async () => {
          log.push(`${id} ended`);
        };
      },
    };
    return { log, watches, network };
  }
  const onSet = { kind: "on", event: "command", nth: 2, afterMs: 0, command: "SET NX", keyPattern: "lock:*" } as const;

  test("is injected before the client receives the command's reply", async () => {
    const { log: ends, watches, network } = watchedNetwork();
    const { driven, log } = driver([planned({ trigger: onSet, targets: ["worker:2"], forMs: 1 })], { network });
    await driven.injectInitial();
    expect(watches).toEqual([
      expect.objectContaining({
        command: "SET NX",
        key: "lock:*",
        nth: 2,
        targets: ["worker:2"],
        holdsReplies: true,
      }),
    ]);
    driven.start(nowNs());
    expect(ends).toEqual([]);
    watches[0]!.come();
    await driven.allOver();
    expect(log).toEqual(["inject f1", "heal f1"]);
    expect(ends).toEqual(["f1-watch1 ended"]);
  });

  test("counts commands separately for each targeted worker, but together for all clients of a targeted link or node", async () => {
    const { watches, network } = watchedNetwork();
    const targets = [["worker:1", "worker:2"], ["node:3"], ["client:1-node:2"], ["node:2-node:1"]];
    const faults = targets.map((each, index) => planned({ id: `f${index}`, trigger: onSet, targets: each }));
    await driver(faults, { network }).driven.injectInitial();
    expect(watches.map((watch) => watch.targets)).toEqual([
      ["worker:1"],
      ["worker:2"],
      ["node:3"],
      ["client:1-node:2"],
      [],
    ]);
  });

  test.each([
    [{}, { worker: "stopped" }, { holdsReplies: true, extension: false }],
    [{ event: "extend", command: "EVAL" }, {}, { extension: true }],
    [{ afterMs: 1 }, { worker: "stopped" }, { holdsReplies: false }],
    [{}, { worker: "told to end" }, { holdsReplies: false }],
  ])(
    "with the trigger %j and the effects %j, is detected by the proxy (watch options %j) instead of by the workers",
    async (trigger, effects, watch) => {
      const { watches, network } = watchedNetwork();
      const fault = planned({ trigger: { ...onSet, ...trigger }, targets: ["node:1"] });
      const { driven } = driver([fault], { network, definition: { effects: () => effects } });
      await driven.injectInitial();
      expect([watches, driven.triggersFor(1)]).toMatchObject([[watch], []]);
    },
  );

  test("ignores the commands that sentinels send", async () => {
    const { watches, network } = watchedNetwork();
    const fault = planned({ trigger: onSet, targets: ["sentinel:1-node:1", "client:1-sentinel:1"] });
    const topology = { sentinelGroup: { sentinels: named("sentinel") } };
    await driver([fault], { network, topology }).driven.injectInitial();
    expect(watches[0].targets).toEqual(["client:1-sentinel:1"]);
  });

  test("is rejected without the built-in proxy", async () => {
    for (const network of [undefined, {}])
      await expect(driver([planned({ trigger: onSet })], { network }).driven.injectInitial()).rejects.toThrow(
        "built-in proxy",
      );
  });

  test("has its proxy watch removed only once by repeated healAll calls, and a failed removal is recorded as an error", async () => {
    const faults = ["f1", "f2"].map((id) => planned({ id, trigger: onSet }));
    const network = { onCommand: async () => () => Promise.reject(new Error("gone")) };
    const { driven, log } = driver(faults, { network });
    await driven.injectInitial();
    await driven.healAll();
    await driven.healAll();
    expect(log).toEqual(["heal f1: gone", "heal f2: gone"]);
  });

  test("records an error if the command never occurs, except in a no-lock baseline", async () => {
    for (const isControl of [undefined, false, true]) {
      const { log: ends, network } = watchedNetwork();
      const { driven, log } = driver([planned({ trigger: onSet })], { network, isControl });
      await driven.injectInitial();
      driven.start(nowNs());
      await driven.allOver();
      expect(log).toEqual(isControl ? [] : ["inject f1: its trigger, SET NX number 2, never occurred"]);
      expect(ends).toEqual(["f1-watch1 ended"]);
    }
  });
});
