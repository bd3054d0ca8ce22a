import { describe, expect, test } from "vitest";
import { computeVerdict } from "../../harness/jobs/judge/judge.ts";
import { measureRecovery } from "../../harness/jobs/judge/recovery.ts";

// Times are in ms. The fault begins at 100 and heals at 200. The probe lasts from 300 to 400.
const ns = (ms: number) => ms * 1e6;
const effect = (ms: number, more = {}) => ({
  atNs: ns(ms),
  worker: 1,
  incarnation: 1,
  text: "sent",
  harmless: false,
  ...more,
});
const unit = (offeredMs: number, effects: (number | object)[], more = {}) => ({
  name: "7",
  trial: 1,
  offeredNs: ns(offeredMs),
  accepted: true,
  owesEffect: true,
  effects: effects.map((one) => (typeof one === "number" ? effect(one) : one)),
  ...more,
});
const calmUnit = (effects: (number | object)[], more = {}) => unit(1, effects, { trial: 0, ...more });
const refused = { accepted: false, owesEffect: false };
const probe = (more = {}) => ({
  offeredNs: ns(300),
  endNs: ns(400),
  resumedNs: ns(350),
  excusedMs: 0,
  silentWorkers: [],
  silentLocks: [],
  ...more,
});
const attempt = (after: string, ofProbe: object | null = {}, waiting: string[] = []) => ({
  after,
  waiting,
  probe: ofProbe ? probe(ofProbe) : undefined,
});
const healing = (attempts = [attempt("healing")], more = {}) => ({
  healedNs: ns(200),
  boundMs: 1_000,
  attempts,
  ...more,
});
const calm = { id: 0, round: 1, fault: null, isComplete: true, stalls: [] };
const kill = {
  id: 1,
  round: 2,
  fault: "worker-kill",
  isComplete: true,
  stalls: [],
  startNs: ns(100),
  healing: healing(),
};

function judge({ units = [], trial = {}, ofCalm = {}, ...record } = {}) {
  const judgement = computeVerdict({
    guarantee: "exactly-once",
    hasOwnBound: false,
    incidentProperties: [],
    incidents: [],
    ledger: [calmUnit([2]), ...units],
    trials: [
      { ...calm, ...ofCalm },
      { ...kill, ...trial },
    ],
    ...record,
  });
  const property = (name: string) => judgement.properties.find((one) => one.name === name);
  const harms = judgement.harms.map(({ kind, excuse }) => (excuse ? `${kind}: ${excuse}` : kind));
  return {
    ...judgement,
    all: judgement.harms,
    harms,
    guarantee: judgement.properties[0],
    recovery: property("recovery"),
    property,
  };
}

test("an app run reports no properties if it recorded nothing, and no recovery property if it had no faults", () => {
  expect(judge({ trials: [] })).toMatchObject({ properties: [], harms: [], hasBaselineFailed: false });
  expect(judge({ trials: [calm] }).properties.map(({ name }) => name)).toEqual(["exactly once"]);
  expect(judge({ guarantee: undefined }).properties.map(({ name }) => name)).toEqual(["recovery"]);
});

test("if no cron job was due after a fault, the recovery message says so instead of giving advice on job names", () => {
  const { recovery } = judge({
    guarantee: undefined,
    ledger: [calmUnit([2], { tick: {} })],
    trial: { healing: undefined },
  });
  expect(recovery.message).toBe("The run ended before it had tested a cron tick after a fault.");
});

test.each([
  [1, "not tested"],
  [2, "violated"],
])(
  "if a kill may have suppressed one job's log line, only a second missing line proves a lost job (%i missing: %s)",
  (missing, state) => {
    const units = Array.from({ length: missing }, () => unit(50, []));
    expect(judge({ units, trial: { unloggedJobs: 1 } }).guarantee.state).toBe(state);
  },
);

test("each property of a passing app run counts the jobs, faults or checks that tested it", () => {
  const units = [unit(50, [60]), unit(50, [], refused)];
  const judgement = judge({
    units,
    trial: { aimed: true },
    incidentProperties: [{ name: "check", claim: "app: check", tested: { checks: 2 } }],
  });
  expect(judgement.properties).toEqual([
    { name: "exactly once", state: "held", tested: { jobs: 2, "faults in a job": 1 } },
    { name: "recovery", state: "held", tested: { probes: 1 } },
    { name: "check", state: "held", tested: { checks: 2 } },
  ]);
  expect(judgement).toMatchObject({ harms: [], hasBaselineFailed: false });
  expect(judge().guarantee.tested["faults in a job"]).toBe(0);
});

test("the delivery guarantee is not tested if every fault meant to interrupt a job missed", () => {
  expect(judge({ trial: { aimed: true, faultsInJob: 0 } }).guarantee.state).toBe("not tested");
  expect(judge({ trial: { aimed: true, faultsInJob: 4 } }).guarantee).toMatchObject({
    state: "held",
    tested: { "faults in a job": 4 },
  });
});

test("a job that remains in a database row whose timeout is unknown is not reported as lost, unless --recover-within is set", () => {
  const units = [unit(50, [], { inRow: { tables: ["jobs"], hasUnreadTimeout: true } })];
  expect(judge({ units }).guarantee.state).toBe("not tested");
  expect(judge({ units, hasOwnBound: true }).guarantee.state).toBe("violated");
});

test.each([
  [undefined, {}, "violated"],
  [900_000, {}, "not tested"],
  [900_000, { hasOwnBound: true }, "violated"],
  [900_000, { guarantee: "at-most-once" }, "held"],
])(
  "a job left in a database row is not reported as lost if a long timeout may still redeliver it (timeout %s ms, settings %j: %s)",
  (longTimeoutMs, record, state) => {
    const units = [unit(50, [], { inRow: { tables: ["jobs"], longTimeoutMs } })];
    expect(judge({ units, ...record }).guarantee.state).toBe(state);
  },
);

describe("the verdict on a queue's delivery guarantee", () => {
  const [lost, twice] = [unit(50, []), unit(50, [60, 150])];
  const [graceful, noFault] = [{ graceful: true }, { startNs: undefined }];
  test.for([
    ["exactly-once", "a loss", lost, {}, "lost"],
    ["at-least-once", "a loss", lost, {}, "lost"],
    ["at-most-once", "a loss", lost, {}, "lost: guarantee"],
    ["at-most-once", "a loss without a fault", lost, noFault, "lost"],
    ["at-most-once", "a loss in a graceful stop", lost, graceful, "lost"],
    ["at-most-once", "a loss of work that came at a graceful stop", unit(100, []), graceful, "lost"],
    ["at-most-once", "a loss of work that came after it", unit(101, []), graceful, "lost: guarantee"],
    ["exactly-once", "a loss of work that came after it", unit(101, []), graceful, "lost"],
    ["exactly-once", "a repeat", twice, {}, "twice"],
    ["at-most-once", "a repeat", twice, {}, "twice"],
    ["at-least-once", "a repeat", twice, {}, "twice: guarantee"],
    ["at-least-once", "a repeat in a graceful stop", twice, graceful, "twice"],
    ["at-least-once", "a repeat without a fault", twice, noFault, "twice"],
    ["at-least-once", "a repeat up to the fault", unit(50, [60, 100, 150]), {}, "twice"],
    ["at-least-once", "a repeat just after it", unit(50, [60, 101]), {}, "twice: guarantee"],
    ["exactly-once", "a loss in a tolerated fault", lost, { tolerated: true }, "lost: tolerated"],
    ["exactly-once", "a repeat in a tolerated fault", twice, { tolerated: true }, "twice: tolerated"],
    ["exactly-once", "a loss before a tolerated fault", lost, { tolerated: true, ...noFault }, "lost"],
    ["exactly-once", "a repeat before a tolerated fault", unit(50, [60, 70]), { tolerated: true }, "twice"],
    ["exactly-once", "a loss with lost writes", lost, { losesWrites: true }, "lost: lost writes"],
    ["exactly-once", "a repeat with lost writes", twice, { losesWrites: true }, "twice: lost writes"],
  ])("is as expected for %s and %s", ([guarantee, , wrong, trial, harm]) => {
    const judgement = judge({ guarantee, units: [wrong, unit(50, [55])], trial });
    expect(judgement.harms).toEqual([harm]);
    expect(judgement.all[0]).toMatchObject({
      property: guarantee.replaceAll("-", " "),
      units: [wrong],
      trial: { id: 1 },
    });
    expect(judgement.guarantee.state).toBe(harm.includes(":") ? "held" : "violated");
  });

  test.for([twice, lost])(
    "is 'not tested' if a job is lost or duplicated while an unplanned failover overlaps the tested fault",
    (wrong) => {
      const trial = { aimed: true, losesWrites: true };
      expect(judge({ units: [wrong], trial }).guarantee).toMatchObject({
        state: "not tested",
        message: expect.stringContaining("unplanned Redis failover happened while worker-kill was being tested"),
      });
      expect(judge({ units: [unit(50, [55])], trial }).guarantee.state).toBe("held");
    },
  );

  test("is a pass if an unplanned failover coincides only with a duplicate that at-least-once allows", () => {
    const trial = { aimed: true, losesWrites: true };
    expect(judge({ guarantee: "at-least-once", units: [twice], trial }).guarantee.state).toBe("held");
  });

  test("separates allowed duplicates from violations within the test of one fault", () => {
    const units = [twice, twice, unit(50, [60, 70])];
    const { all, guarantee } = judge({ guarantee: "at-least-once", units });
    expect(all.map(({ excuse, units }) => [excuse, units.length])).toEqual([
      ["guarantee", 2],
      [undefined, 1],
    ]);
    expect(guarantee.message).toBe("Violated with worker-kill.");
  });

  test("allows a rejected job to have no side effect, but not two", () => {
    expect(judge({ units: [unit(50, [], refused), unit(50, [60], refused)] }).harms).toEqual([]);
    expect(judge({ units: [unit(50, [60, 70], refused)] }).harms).toEqual(["twice"]);
  });

  test("ignores a second side effect that its receiver deduplicated, but always counts the first", () => {
    const known = (ms: number) => effect(ms, { harmless: true });
    expect(judge({ units: [unit(50, [60, known(150)]), unit(50, [known(60)])] }).harms).toEqual([]);
    expect(judge({ units: [unit(50, [known(60), 150])] }).harms).toEqual(["twice"]);
  });

  test("counts duplicates but no lost jobs if the test of a fault was interrupted", () => {
    expect(judge({ units: [lost, twice], trial: { isComplete: false } }).harms).toEqual(["twice"]);
  });

  test("is a violation even for at-most-once if an accepted job is lost in the fault-free run", () => {
    expect(judge({ guarantee: "at-most-once", units: [calmUnit([])] })).toMatchObject({
      guarantee: { state: "violated", message: "Violated with no fault." },
      hasBaselineFailed: true,
    });
    expect(judge({ units: [lost] }).hasBaselineFailed).toBe(false);
  });

  test("is 'not tested' if no job had a side effect, or there are more side effects than jobs", () => {
    expect(judge({ ledger: [calmUnit([], refused)] }).guarantee.message).toBe("No job had an effect.");
    const surplus = unit(50, [60], { name: "7,b", isSurplus: true });
    expect(judge({ units: [surplus] }).guarantee).toMatchObject({
      state: "not tested",
      message: expect.stringContaining('"7,b"'),
    });
  });

  test.for([
    ["between the effects", {}, [55, 65], "not tested"],
    ["that ended at the first", {}, [50, 60], "violated"],
    ["that began at the second", {}, [70, 80], "violated"],
    ["in a graceful stop", { startNs: ns(10), graceful: true }, [55, 65], "not tested"],
    ["beside a fault", { startNs: ns(10) }, [55, 65], "violated"],
  ])("excuses a duplicate job only if a machine stall can explain it (a stall %s)", ([, trial, [from, to], state]) => {
    const stalls = [
      { startNs: ns(from), endNs: ns(to) },
      { startNs: 0, endNs: 1 },
    ];
    expect(judge({ units: [unit(50, [60, 70])], trial: { ...trial, stalls } }).guarantee.state).toBe(state);
  });

  const by = (worker: number, text = "sent") => effect(5, { worker, text });
  test.for([
    ["every job twice in one worker", [[by(1), by(1)], [by(2), by(2)], []], "7", "not tested"],
    [
      "every job twice, one in two workers",
      [
        [by(1), by(1)],
        [by(1), by(2)],
      ],
      "7",
      "violated",
    ],
    [
      "every job twice in unknown workers",
      [
        [by(0), by(0)],
        [by(0), by(0)],
      ],
      "7",
      "violated",
    ],
    ["one job of two twice", [[by(1), by(1)], [by(1)]], "7", "violated"],
    ["one name for different lines", [[by(1, "a"), by(2, "b")]], "mail", "not tested"],
    ["one name for the same line", [[by(1), by(1)]], "mail", "violated"],
    ["one number for different lines", [[by(1, "a"), by(2, "b")]], "mail7", "violated"],
  ])(
    "is 'not tested' if duplicates in the fault-free run may come from a wrong effect pattern: %s",
    ([, jobs, name, state]) => {
      const ledger = jobs.map((effects) => calmUnit(effects, { name, owesEffect: false }));
      expect(judge({ ledger })).toMatchObject({ guarantee: { state }, hasBaselineFailed: true });
      expect(judge({ ledger: ledger.map((one) => ({ ...one, trial: 1 })) }).guarantee.state).toBe("violated");
    },
  );

  test("does not count a deduplicated side effect as a failure of the fault-free run", () => {
    expect(judge({ units: [calmUnit([2, effect(3, { harmless: true })])] }).hasBaselineFailed).toBe(false);
  });
});

describe("a planned fault that was never injected", () => {
  const missed = "It took no job.";
  test.for([
    ["aimed", { aimed: true }, "exactly-once", ["not tested", "held"]],
    ["aimed, where no effects are seen", { aimed: true }, undefined, ["not tested"]],
    ["not aimed", {}, "exactly-once", ["held", "not tested"]],
    ["tolerated", { tolerated: true }, "exactly-once", ["held", "held"]],
  ])("leaves only the properties that depend on it untested (the fault is %s)", ([, trial, guarantee, states]) => {
    const { properties } = judge({ guarantee, trial: { ...trial, missed } });
    expect(properties.map(({ state }) => state)).toEqual(states);
    for (const { state, message } of properties) if (state === "not tested") expect(message).toBe(missed);
  });

  test("does not hide a violation", () => {
    expect(judge({ units: [unit(50, [])], trial: { aimed: true, missed } }).guarantee.state).toBe("violated");
  });

  test("leaves the delivery guarantee untested, but not recovery, if it is the fault-free run that did not go as planned", () => {
    expect(judge({ ofCalm: { missed } }).properties.map(({ state }) => state)).toEqual(["not tested", "held"]);
  });
});

describe("requests that the service rejects in the fault-free run", () => {
  test.for([
    [2, 10, "held"],
    [3, 10, "not tested"],
    [5, 100, "held"],
    [6, 100, "not tested"],
  ])(
    "make every property untested only if they number more than 2 and exceed 5%% of all requests (%i of %i)",
    ([refusals, offered, state]) => {
      const ledger = [
        ...Array.from({ length: offered }, (_, index) => (index < refusals ? calmUnit([], refused) : calmUnit([2]))),
        ...Array.from({ length: 100 }, () => calmUnit([2], { accepted: undefined })),
        ...Array.from({ length: 10 }, () => unit(50, [], refused)),
      ];
      const { properties, hasBaselineFailed } = judge({
        ledger,
        incidentProperties: [{ name: "no crash", claim: "app: no incident", tested: { "signs of work": true } }],
      });
      expect(properties.map((one) => one.state)).toEqual([state, state, state]);
      expect(hasBaselineFailed).toBe(state !== "held");
      if (state !== "held") expect(properties[0].message).toContain(`${refusals} of ${offered} requests were refused`);
    },
  );
});

describe("the verdict on a program's recovery from a fault", () => {
  const judgeAttempts = (attempts, { ofHealing = {}, trial = {}, ...more } = {}) =>
    judge({ guarantee: undefined, trial: { ...trial, healing: healing(attempts, ofHealing) }, ...more });
  const [silent, later] = [{ resumedNs: undefined }, { offeredNs: ns(500), endNs: ns(600), resumedNs: ns(550) }];

  test.for([
    ["all done", [unit(300, [350]), unit(400, [400])], []],
    ["one refused", [unit(300, [350]), unit(300, [], refused)], ["stuck"]],
    ["the last refused", [unit(400, [], refused)], ["stuck"]],
    ["one not done", [unit(300, [350]), unit(310, [])], ["stuck"]],
    ["one done too late", [unit(310, [401])], ["stuck"]],
    ["one done in time, and again", [unit(310, [350, 401])], []],
    ["accepted, where no effects are seen", [unit(310, [], { owesEffect: false })], []],
    ["found by the program", [unit(350, [350], { accepted: undefined, owesEffect: false })], []],
    ["only other work refused", [unit(299, [], refused), unit(401, [], refused)], []],
  ])("requires every job submitted after the fault to be accepted and done in time: %s", ([, units, harms]) => {
    const judgement = judgeAttempts([attempt("healing")], { units });
    expect(judgement.harms).toEqual(harms);
    expect(judgement.recovery.state).toBe(harms.length > 0 ? "violated" : "held");
    if (harms.length > 0) expect(judgement.all[0]).toMatchObject({ property: "recovery", units: units.slice(-1) });
  });

  const [dead, backlog] = [attempt("healing", silent), attempt("healing", {}, ["active"])];
  const oneSilent = { silentWorkers: [2] };
  test.for([
    ["no new work", [dead], "stuck"],
    ["periodic work that stays away", [attempt("healing", { silentLocks: ["lock:report"] })], "stuck"],
    ["new workers go on", [dead, attempt("new workers", later)], "stuck process"],
    ["new workers do nothing", [dead, attempt("new workers", silent)], "stuck data"],
    ["new workers get no probe", [dead, attempt("new workers", null)], "stuck"],
    [
      "new workers leave the older work",
      [dead, attempt("new workers", null, ["wait"]), attempt("an hour", null)],
      "stuck data",
    ],
    ["an hour helps", [dead, attempt("new workers", silent), attempt("an hour", later)], "stuck data: long timeout"],
    ["new workers do the older work", [backlog, attempt("new workers", later)], "stuck process"],
    ["the same without probes", [attempt("healing", null, ["wait"]), attempt("new workers", null)], "stuck process"],
    ["older work stays", [backlog, attempt("new workers", later, ["active"])], "stuck data"],
    [
      "it waits an hour",
      [backlog, attempt("new workers", later, ["active"]), attempt("an hour")],
      "stuck data: long timeout",
    ],
    [
      "a wait of an hour does not hide stuck processes",
      [attempt("healing", silent, ["active"]), attempt("new workers", later, ["active"]), attempt("an hour")],
      "stuck process",
    ],
    [
      "one worker stays silent, and a new one works",
      [attempt("healing", oneSilent), attempt("new workers")],
      "stuck process",
    ],
    ["a new one gets no work either", [attempt("healing", oneSilent), attempt("new workers", oneSilent)], undefined],
    ["all is well, and an hour passes anyway", [attempt("healing"), attempt("an hour")], undefined],
    ["the run was interrupted", [], undefined],
  ])(
    "classifies stuck work by whether restarting the workers or advancing the clock helps: %s",
    ([, attempts, harm]) => {
      expect(judgeAttempts(attempts).harms).toEqual(harm ? [harm] : []);
      expect(judgeAttempts(attempts, { trial: { tolerated: true } }).harms).toEqual(
        harm ? [`${harm.split(":")[0]}: tolerated`] : [],
      );
      expect(judgeAttempts(attempts, { hasOwnBound: true }).harms).toEqual(harm ? [harm.split(":")[0]] : []);
    },
  );

  test("does not blame stuck processes if restarted workers lose jobs too", () => {
    const some = [unit(300, [350]), unit(310, [])];
    const harmsWith = (units, first = attempt("healing")) =>
      judgeAttempts([first, attempt("new workers", later)], { units }).harms;
    for (const offeredMs of [450, 600]) expect(harmsWith([...some, unit(offeredMs, [])])).toEqual(["keeps losing"]);
    expect(harmsWith([unit(300, [350]), unit(450, [])])).toEqual([]);
    const units = [...some, unit(500, [])];
    const idle = [attempt("healing"), attempt("new workers", { ...later, ...silent })];
    expect(judgeAttempts(idle, { units }).harms).toEqual(["stuck data"]);
    const cured = [attempt("healing"), attempt("new workers", later), attempt("an hour", { offeredNs: ns(700) })];
    expect(judgeAttempts(cured, { units }).harms).toEqual(["stuck data: long timeout"]);
    for (const other of [unit(450, [460]), unit(450, [], refused), unit(400, []), unit(601, [])])
      expect(harmsWith([...some, other])).toEqual(["stuck process"]);
    expect(harmsWith([...some, unit(320, [], refused), unit(450, [])])).toEqual(["stuck process"]);
    for (const first of [dead, backlog, attempt("healing", oneSilent)])
      expect(harmsWith([...some, unit(450, [])], first)).toEqual(["stuck process"]);
  });

  test("reports a program that stays stuck even if Redis lost writes", () => {
    expect(judgeAttempts([dead], { trial: { losesWrites: true } }).harms).toEqual(["stuck"]);
  });

  test.for([
    [{ resumedNs: ns(1_200) }, 1_000, []],
    [{ resumedNs: ns(1_201) }, 1_001, ["slow"]],
    [{ resumedNs: ns(1_700), excusedMs: 500 }, 1_000, []],
    [{ resumedNs: ns(300), excusedMs: 500 }, 0, []],
    [{ resumedNs: ns(1_201), ...oneSilent }, 1_001, []],
    [silent, null, ["stuck"]],
    [null, undefined, []],
  ])("measures the recovery time of the test jobs %j as %s ms", ([ofProbe, ms, harms]) => {
    const attempts = [attempt("healing", ofProbe)];
    expect(measureRecovery(healing(attempts), [])).toBe(ms);
    expect(judgeAttempts(attempts).harms).toEqual(harms);
  });

  test("is 'not tested' if no new job was submitted after the fault", () => {
    for (const trial of [
      { healing: undefined },
      { healing: healing([]) },
      { healing: healing([attempt("healing", null)]) },
    ])
      expect(judge({ trial }).recovery).toMatchObject({
        state: "not tested",
        message: expect.stringContaining("No new job"),
      });
  });

  test("is 'not tested' while jobs wait for one of the program's long timeouts, unless --recover-within is set", () => {
    const attempts = [backlog, attempt("new workers", later, ["active"])];
    const waits = { ofHealing: { longTimeoutMs: 300_000 }, guarantee: "exactly-once", units: [unit(50, [])] };
    expect(judgeAttempts(attempts, waits)).toMatchObject({
      harms: [],
      guarantee: { state: "not tested", message: "1 job remained in the queue when the test ended." },
      recovery: { state: "not tested", message: expect.stringContaining("a timeout of 5 min") },
    });
    expect(judgeAttempts(attempts, { ...waits, units: [] }).guarantee.state).toBe("held");
    expect(judgeAttempts(attempts, { ...waits, trial: { tolerated: true } }).recovery.state).toBe("held");
    expect(judgeAttempts(attempts, { ...waits, hasOwnBound: true }).harms).toEqual(["stuck data", "lost"]);
    expect(judgeAttempts(attempts, { ...waits, ofHealing: {} }).harms).toEqual(["stuck data", "lost"]);
    expect(judgeAttempts([backlog, attempt("new workers", later)], waits).harms).toEqual(["stuck process", "lost"]);
    expect(judgeAttempts([dead, attempt("new workers", silent)], waits).harms).toEqual(["stuck data", "lost"]);

    const lead = { ...kill, healing: healing(attempts, waits.ofHealing) };
    const shared = { ...kill, id: 2, healing: undefined, sharesWith: 1 };
    expect(judge({ trials: [calm, lead, shared], units: [unit(50, [], { trial: 2 })] }).harms).toEqual([]);
  });
});

describe("the verdict on crashes, --check and other properties of an app run", () => {
  const incidentProperties = ["check", "no crash"].map((name) => ({
    name,
    claim: "app: no incident",
    tested: { "signs of work": true },
  }));
  const incident = (property: string, ms: number, more = {}) => ({ property, trial: 1, atNs: ns(ms), ...more });
  test.for([
    ["no crash", 150, {}, {}, "incident"],
    ["no crash", 150, { isUnavoidable: true }, {}, "incident: unavoidable"],
    ["no crash", 100, {}, { tolerated: true }, "incident: tolerated"],
    ["no crash", 99, {}, { tolerated: true }, "incident"],
    ["no crash", 150, {}, { tolerated: true, startNs: undefined }, "incident"],
    ["no crash", 150, {}, { losesWrites: true }, "incident"],
    ["check", 150, {}, { losesWrites: true }, "incident: lost writes"],
    ["check", 150, {}, {}, "incident"],
  ])(
    "tolerates a failure only if it is unavoidable or its fault excuses it (property '%s' at %i ms, failure %j, fault %j)",
    ([property, ms, more, trial, harm]) => {
      const judgement = judge({ incidentProperties, incidents: [incident(property, ms, more)], trial });
      expect(judgement.harms).toEqual([harm]);
      expect(judgement.all[0]).toMatchObject({ property, trial: { id: 1 }, units: [] });
      expect(judgement.property(property).state).toBe(harm === "incident" ? "violated" : "held");
    },
  );

  test("groups a property's failures into one finding, and its tolerated failures into another", () => {
    const incidents = [incident("check", 50), incident("check", 150), incident("check", 60)];
    const { all } = judge({ incidentProperties, incidents, trial: { tolerated: true } });
    expect(all.map((harm) => harm.incidents.length)).toEqual([2, 1]);
  });

  test("is 'not tested' for an inconclusive property, unless that property was also violated", () => {
    const inconclusive = [
      {
        name: "check",
        claim: "app: no incident",
        tested: { "signs of work": true },
        inconclusiveReason: "It did not end.",
      },
    ];
    expect(judge({ incidentProperties: inconclusive }).property("check")).toMatchObject({
      state: "not tested",
      message: "It did not end.",
    });
    expect(judge({ incidentProperties: inconclusive, incidents: [incident("check", 1, { trial: 0 })] })).toMatchObject({
      properties: [{ state: "held" }, { state: "held" }, { state: "violated" }],
      hasBaselineFailed: true,
    });
  });

  test("lists the most severe failure first", () => {
    const trialWith = (id: number, attempts) => ({ ...kill, id, healing: healing(attempts) });
    const dead = attempt("healing", { resumedNs: undefined });
    const trials = [
      calm,
      trialWith(1, [attempt("healing", { resumedNs: ns(5_000) })]),
      trialWith(2, [dead]),
      trialWith(3, [dead, dead]),
      trialWith(4, [dead, attempt("new workers")]),
    ];
    const units = [unit(50, [60, 70]), unit(50, [], { trial: 2 })];
    expect(judge({ trials, units, incidentProperties, incidents: [incident("check", 1)] }).harms.join()).toBe(
      "stuck process,stuck data,stuck,lost,twice,incident,slow",
    );
  });

  test("lists the fault that affected more jobs first if two faults caused the same kind of failure", () => {
    const trials = [calm, { ...kill, id: 1 }, { ...kill, id: 2 }];
    const ledger = [1, 2, 2].map((trial) => unit(50, [], { trial }));
    const record = {
      guarantee: "exactly-once",
      hasOwnBound: false,
      ledger,
      trials,
      incidentProperties: [],
      incidents: [],
    };
    expect(computeVerdict(record).harms.map(({ trial }) => trial.id)).toEqual([2, 1]);
  });
});

test("a job that is lost while recovery from a fault is checked violates the recovery property only if it belongs to that fault's round", () => {
  const withLossIn = (round: number) =>
    judge({
      units: [unit(310, [350]), unit(320, [], { trial: 2 })],
      trials: [calm, kill, { ...kill, id: 2, round, healing: undefined }],
    }).recovery.state;
  expect([withLossIn(2), withLossIn(3)]).toEqual(["violated", "held"]);
});
