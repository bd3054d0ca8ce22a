import { describe, expect, test } from "vitest";
import { listLockHolds } from "../../harness/jobs/infer/locks.ts";
import { readRecord } from "../../harness/jobs/record/read-record.ts";
import { parseRounds } from "../../harness/jobs/record/read-round.ts";
import { GIVEN_STEP } from "../../harness/service/plan.ts";
import { processOf } from "../../harness/service/record/events.ts";
import { plan } from "../fixtures/results/app-result.ts";
import { roundOf } from "./story.ts";

const byOne = { ...plan, work: { from: "bullmq", queue: "mail", data: "{}", jobs: 2, perSecond: 1 } };
const calm = `
  1 0 adds 1
  2 1 locks lock:1 1000
  3 1 does 1
  4 1 unlocks lock:1
  5 0 mark drained`;

/** Reads the record of a run with a baseline round and one further round per story. */
function read(stories, stated = {}, baseline = calm) {
  const rounds = [baseline, ...stories].map((story, index) => roundOf(index + 1, story));
  return readRecord({ ...byOne, ...stated }, parseRounds({ ...byOne, ...stated }, rounds));
}
const step = (name) => `0 0 mark step ${JSON.stringify({ name })}`;
const trialsOf = (...trials) =>
  `0 0 mark trials ${JSON.stringify({ trials: trials.map((trial) => ({ graceful: false, losesWrites: false, ...trial })) })}`;
const planned = (...trials) => `
  ${step("crash")}
  ${trialsOf(...trials)}`;

test("an app run is checked against the user's delivery guarantee and recovery deadline, and has no guarantee without an effect option", () => {
  expect(read([])).toMatchObject({ guarantee: "exactly-once", hasOwnBound: false, guesses: [] });
  expect(read([], { guarantee: "at-least-once", recoverWithinMs: 1 })).toMatchObject({
    guarantee: "at-least-once",
    hasOwnBound: true,
  });
  expect(read([], { effects: undefined }).guarantee).toBeUndefined();
});

test("a recorded round is skipped if it ended during worker startup, and is incomplete if it lacks its end marker", () => {
  const { trials } = read(["1 1 is started", planned({ fault: "reset" })]);
  expect(trials).toMatchObject([
    { id: 0, round: 1, fault: null, faults: [], isComplete: true, missed: undefined },
    { id: 1, round: 3, fault: "reset", isComplete: false, missed: "The fault reset did not happen." },
  ]);
});

test.each([
  ["command", '{"undone":["b"]}', expect.stringMatching(/^No effect was seen for .*\bb\b/)],
  ["command", '{"undone":[]}', undefined],
  ["program", '{"undone":["b"]}', undefined],
])(
  "an unfinished job makes the fault-free run inconclusive only if a producer command added it (jobs from a %s, end state %s: %j)",
  (from, detail, missed) => {
    const baseline = `
      1 0 starts
      2 0 mark load-end
      3 1 does a
      4 0 mark copies-ended ${detail}`;
    expect(read([], { work: { from, command: "x" } }, baseline).trials[0].missed).toEqual(missed);
  },
);

test.each([
  [true, "", true],
  [false, "", false],
  [undefined, "", true],
  [false, "110 1 answers 0 20", true],
  [false, "90 1 answers 200 20", false],
  [false, "50 0 adds 7", true],
])(
  "a worker kill counts as interrupting a job unless it was recorded as a miss and no job or request was pending (inJob %s, events %j: %s)",
  (inJob, more, expected) => {
    const kill = `
      100 0 fault worker-kill worker:1
      100 0 mark aimed ${JSON.stringify({ fault: "f100", inJob })}`;
    const { trials } = read([
      `
        ${planned({ fault: "worker-kill", aimed: true })}
        ${kill}
        ${more}`,
    ]);
    expect(trials[1].faultsInJob).toBe(Number(expected));
  },
);

test.each([
  [{ "1.1": 2 }, 1],
  [{ "1.1": 1, "1.2": 1, "2.1": 1 }, 0],
])(
  "a killed worker's acknowledged jobs that lack a log line are counted (acknowledgements per process %j, one log line: %i jobs)",
  (byProcess, expected) => {
    const story = [
      planned({ fault: "worker-kill" }),
      `
        50 0 adds 7
        90 1 does 7
        100 0 fault worker-kill worker:1`,
      `200 0 mark acknowledged ${JSON.stringify({ byProcess })}`,
    ];
    expect(read([story.join("\n")]).trials[1].unloggedJobs).toBe(expected);
  },
);

test.each([
  [false, 0],
  [true, 2],
])(
  "a worker kill after a job's side effect counts as interrupting a job only if another kill hit a running job (other kill hit: %s, count: %i)",
  (inJob, expected) => {
    const kill = (ms, aim) =>
      `
        ${ms} 0 fault worker-kill worker:1
        ${ms} 0 mark aimed ${JSON.stringify({ fault: `f${ms}`, ...aim })}`;
    const story = [
      planned({ fault: "worker-kill", aimed: true }),
      `
        50 0 adds 7
        90 1 does 7`,
      kill(100, { inJob: true, isAfterEffect: true }),
      kill(200, { inJob }),
    ];
    expect(read([story.join("\n")]).trials[1].faultsInJob).toBe(expected);
  },
);

describe("a kill that must follow the worker's own side effect", () => {
  const kill = (steppedEffect, { role, does = "90 1 does 7" } = {}) =>
    `
      ${planned({ fault: "worker-kill", aimed: true, role })}
      50 0 adds 7
      ${does}
      100 0 fault worker-kill worker:1
      100 0 mark aimed ${JSON.stringify({ fault: "f100", steppedEffect })}`;
  const listMissed = (...stories) => read(stories).trials.flatMap(({ missed }) => missed ?? []);

  test.each([
    ["none", /is not known to have hit between .* another worker took its job over/],
    ["unattributed", /is not known to have hit between/],
  ])("is missed if the stepped effect is %s", (effect, why) => {
    expect(listMissed(kill(effect))).toEqual([expect.stringMatching(why)]);
  });

  test("is not missed if a retry hits, if a duplicate proves the hit, or if the history is older", () => {
    expect(listMissed(kill("none"), kill("own"))).toEqual([]);
    expect(
      listMissed(
        kill("unattributed", {
          does: `
            90 0 does 7
            200 0 does 7`,
        }),
      ),
    ).toEqual([]);
    expect(listMissed(kill(undefined))).toEqual([]);
  });

  test.each([
    ["90 1 does 7", 1],
    ["90 0 does 7", 0],
  ])("is required of each role only if side effects name their worker (%s: %i missed)", (does, count) => {
    expect(listMissed(kill("none", { role: "a", does }), kill("own", { role: "b", does }))).toHaveLength(count);
  });
});

test("two worker kills in the test of one fault count as two interrupted jobs", () => {
  const kills = `
    100 0 fault worker-kill worker:1
    200 0 fault worker-kill worker:2`;
  expect(
    read([
      `
        ${planned({ fault: "worker-kill", aimed: true })}
        ${kills}`,
    ]).trials[1].faultsInJob,
  ).toBe(2);
});

describe("when one round of an app run tests several faults", () => {
  const shared = (story) =>
    read([
      `
        ${planned({ fault: "worker-terminate", graceful: true }, { fault: "reset" }, { fault: "worker-kill" })}
        100 0 fault worker-terminate worker:1
        200 0 fault worker-kill worker:2
        300 0 fault reset worker:3
        ${story}`,
    ]);

  test("the round's jobs and its recovery result are attributed to the first fault that is not a graceful shutdown", () => {
    const { trials, ledger } = shared(
      `
        1 0 adds 7
        2 1 does 7
        400 0 mark healing {"healedNs":4,"boundMs":5,"allowances":[]}`,
    );
    expect(trials.slice(1).map(({ id, sharesWith, startNs, healing }) => [id, sharesWith, startNs, healing])).toEqual([
      [1, 2, 100e6, undefined],
      [2, undefined, 100e6, { healedNs: 4, boundMs: 5, attempts: [] }],
      [3, 2, 200e6, undefined],
    ]);
    expect(ledger.map(({ trial }) => trial)).toEqual([0, 2]);
  });

  test.each([
    [
      `
        150 1 does 7
        160 3 does 7`,
      1,
    ],
    [
      `
        50 1 does 7
        60 3 does 7`,
      2,
    ],
    [
      `
        100 2 locks lock:7 1000
        150 2 does 7
        200 2 is killed
        1200 4 locks lock:7 1000
        1250 4 does 7`,
      3,
    ],
  ])(
    "a duplicate job is attributed to the fault that had hit its worker, or else to the first that is not a graceful shutdown (events '%s': fault %d)",
    (story, trial) => {
      expect(
        shared(`
          1 0 adds 7
          ${story}`).ledger.at(-1).trial,
      ).toBe(trial);
    },
  );

  test.each([
    ["100 1", 1],
    ["99 1", 2],
    ["400 2", 3],
    ["400 0", 2],
  ])(
    "a crash is attributed to the fault that had hit its worker, or else to the first that is not a graceful shutdown (time and worker '%s': fault %d)",
    (at, trial) => {
      expect(shared(`${at} is crashed {"code":1}`).incidents).toMatchObject([{ trial }]);
    },
  );
});

test("if one round tests several faults, each fault's result lists only its own injections", () => {
  const strike = (ms, trial) =>
    `
      ${ms} 0 fault reset worker:1
      ${ms} 0 mark strike {"trial":${trial},"fault":"f${ms}"}`;
  const missed = '30 0 mark missed {"trial":2,"why":"met no job"}';
  const three = planned({ fault: "reset" }, { fault: "reset" }, { fault: "reset", role: "api" });
  const { trials } = read([
    `
      ${three}
      ${strike(10, 1)}
      ${strike(20, 0)}
      ${missed}`,
  ]);
  expect(trials.slice(1).map(({ faults, missed }) => [faults.map(({ id }) => id), missed])).toEqual([
    [["f20"], undefined],
    [["f10"], undefined],
    [[], "The fault reset of the role api met no job."],
  ]);
});

test("a worker kill that was injected does not hide another planned kill that never happened", () => {
  const kill = (nth) => planned({ fault: "worker-kill", aimed: true, nth });
  const { trials } = read([
    kill(1),
    `
      ${kill(2)}
      1 0 fault worker-kill worker:1`,
  ]);
  expect(trials.map(({ missed }) => missed !== undefined)).toEqual([false, true, false]);
});

test("a fault that was retried is reported as having missed every job only if its last attempt missed", () => {
  const aimed = { fault: "reset", aimed: true };
  const misses = [aimed, { ...aimed, role: "api" }, { ...aimed, fault: "refuse" }, { fault: "reset" }];
  const rounds = [
    planned(...misses),
    `
      ${planned(aimed)}
      1 0 fault reset worker:1`,
    planned({ fault: "reset" }),
  ];
  expect(read(rounds).trials.map(({ missed }) => missed !== undefined)).toEqual([
    false,
    false,
    true,
    true,
    true,
    false,
    true,
  ]);
});

test.each([
  ['["a"]', ["x", "a"]],
  ['["a","b"]', ["x", undefined]],
])(
  "lost jobs that were detected only by counting take the names of the unfinished jobs %s, unless there are more names than lost jobs",
  (undone, names) => {
    const story = `
      ${planned({ fault: "reset" })}
      1 0 adds 7
      2 1 does x
      3 0 adds 8
      9 0 mark copies-ended {"undone":${undone}}`;
    const { ledger } = read(
      [story],
      {},
      `
        1 0 adds 1
        2 1 does w`,
    );
    expect(ledger.slice(1).map(({ name }) => name)).toEqual(names);
  },
);

test.each([
  [
    "redis-pause",
    "node:1",
    `
      1 0 adds 7
      4001 1 does 7`,
    true,
  ],
  [
    "redis-pause",
    "node:1",
    `
      1 0 adds 7
      4000 1 does 7`,
    false,
  ],
  [
    "redis-pause",
    "node:1",
    `
      6500 0 adds 7
      6999 1 does 7`,
    true,
  ],
  [
    "redis-pause",
    "node:1",
    `
      6000 0 adds 7
      7000 1 does 7`,
    false,
  ],
  [
    "redis-pause",
    "node:1",
    `
      5999 0 adds 7
      9000 1 does 7`,
    true,
  ],
  [
    "redis-pause",
    "node:1",
    `
      1 0 adds 7
      2 1 does 7
      3 0 adds 8`,
    true,
  ],
  [
    "worker-stop",
    "worker:1",
    `
      1 0 adds 7
      4500 1 does 7`,
    true,
  ],
  [
    "worker-stop",
    "worker:1",
    `
      1 0 adds 7
      4500 2 does 7`,
    false,
  ],
  [
    "worker-stop",
    "worker:1",
    `
      1 0 adds 7
      4500 0 does 7`,
    true,
  ],
  [
    "worker-stop",
    "worker:1",
    `
      1 0 adds 7
      5000 0 does 7`,
    false,
  ],
  ["worker-stop", "worker:1", "4500 1 answers 500 1", true],
  ["worker-stop", "worker:1", "1 1 locks lock:7 9000", true],
  ["worker-stop", "worker:1", "1 2 locks lock:7 9000", false],
  [
    "worker-stop",
    "worker:1",
    `
      1 1 locks lock:7 9000
      2 1 unlocks lock:7`,
    false,
  ],
])(
  "the user's fault %s on %s from 5 s to 6 s, with the events '%s', counts as overlapping a job: %s",
  (fault, target, story, hasHit) => {
    const { trials } = read([
      `
        ${step(GIVEN_STEP)}
        ${trialsOf({ fault })}
        5000 0 fault ${fault} ${target} 1000
        ${story}`,
    ]);
    expect(trials[1].missed).toEqual(hasHit ? undefined : expect.stringContaining("did not overlap any work"));
  },
);

test("a user's fault always counts as overlapping a job if it is instantaneous, or if the program creates its own jobs", () => {
  const given = (fault, rest) => `
    ${step(GIVEN_STEP)}
    ${trialsOf({ fault })}
    5000 0 fault ${fault} ${rest}`;
  expect(read([given("redis-pause", "node:1")]).trials[1].missed).toBeUndefined();
  expect(read([given("redis-pause", "node:1 9")], { work: { from: "program" } }).trials[1].missed).toBeUndefined();
});

describe("reading crashes, late responses and other failures from an app run's events", () => {
  const watch = (story, stated = {}) => {
    const { incidentProperties, incidents } = read(
      [
        `
          ${planned({ fault: "reset" })}
          ${story}`,
      ],
      stated,
    );
    return {
      incidentProperties,
      told: incidents.map((one) => `${one.property}|${one.check}|${one.class}|${one.text}`),
      incidents,
    };
  };

  test.each([
    [
      `
        30 2 unlocks-late lock:7
        40 1 unlocks lock:7`,
      1,
    ],
    [
      `
        30 1 unlocks lock:7
        40 2 unlocks-late lock:7`,
      undefined,
    ],
  ])("counts lock ownership as tested only if a late release finds another holder: %s", (releases, contested) => {
    const { incidentProperties } = watch(`
      1 2 locks lock:7 10
      20 1 locks lock:7 1000
      ${releases}`);
    expect(incidentProperties.find(({ name }) => name === "ownership")?.tested["contested releases"]).toBe(contested);
  });

  test("lists only the properties that the user requested or that the events exercised", () => {
    expect(watch("").incidentProperties).toEqual([
      { name: "no crash", claim: "app: no incident", tested: { "signs of work": true } },
    ]);
    expect(read([], {}, "1 1 does a").incidentProperties).toHaveLength(1);
    expect(watch("", { check: "c", never: ["x"], answerWithinMs: 100 }).incidentProperties.slice(0, 3)).toEqual([
      { name: "check", tested: { checks: 0 }, claim: "app: check" },
      { name: "never", tested: { "signs of work": true }, claim: "app: no incident" },
      { name: "answer within 100 ms", tested: { requests: 0 }, claim: "app: answers" },
    ]);
  });

  test.each([
    [
      '1 1 is cross-slot {"command":"MGET","text":"t"}',
      "same slot|cluster|cross slot|Redis Cluster refused MGET of worker 1: t",
    ],
    ['1 0 mark check {"failure":"failed","lines":["l"]}', "check|check|check failed|the command c failed"],
    ['1 0 is never {"text":"t","pattern":"x"}', 'never|never|forbidden line|a worker printed "t", which matches x'],
    ["200 1 answers 200 101", "answer within 100 ms|answers|late answer|GET / was answered after 101 ms"],
    ["200 1 answers 0 101", "answer within 100 ms|answers|late answer|GET / had no answer after 101 ms"],
    ["200 1 answers 200 100", undefined],
    [
      `
        150 0 stalls 20
        200 1 answers 200 120`,
      undefined,
    ],
    [
      `
        90 0 stalls 80
        290 0 stalls 99
        200 1 answers 200 120`,
      expect.stringContaining("late answer"),
    ],
    [
      `
        10 0 stalls 5
        150 0 stalls 20
        200 1 answers 200 120`,
      undefined,
    ],
    ['1 1 is crashed {"code":0}', undefined],
    ['1 1 is crashed {"code":3}', "no crash|crashes|worker crashed|worker 1 ended by itself (exit code 3)"],
    ['1 1 is crashed {"code":3,"lastError":"e"}', expect.stringMatching(/3\): "e"$/)],
    [
      `
        1 2 locks lock:7 10
        20 1 locks lock:7 1000
        30 2 deletes lock:7`,
      "ownership|locks|lock deleted|worker 2 deleted worker 1's lock lock:7",
    ],
  ])("words each kind of failure, and reports none for harmless events: '%s'", (story, told) => {
    expect(watch(story, { check: "c", never: ["x"], answerWithinMs: 100 }).told).toEqual(told ? [told] : []);
  });

  test.each([
    ["a wait for a processor", '300 0 mark waited {"waitedMs":20}', true],
    ["a shorter wait", '300 0 mark waited {"waitedMs":19}', false],
    ["a wait that began after the answer", '700 0 mark waited {"waitedMs":200}', false],
    [
      "a stall during an earlier request that was still open",
      `
        70 0 stalls 20
        90 1 answers 200 80`,
      true,
    ],
    [
      "a stall during an earlier request that had ended",
      `
        70 0 stalls 20
        80 1 answers 200 70`,
      false,
    ],
    [
      "a stall during a request to another worker",
      `
        70 0 stalls 20
        90 2 answers 200 80`,
      false,
    ],
  ])(
    "treats a response that is 20 ms late as inconclusive only if machine load can explain it: %s",
    (_, story, isDoubt) => {
      const { incidentProperties, incidents } = watch(
        `
          ${story}
          200 1 answers 200 120`,
        { answerWithinMs: 100 },
      );
      expect([incidentProperties[0].inconclusiveReason !== undefined, incidents.length]).toEqual([
        isDoubt,
        isDoubt ? 0 : 1,
      ]);
    },
  );

  test("treats a --check command that Holdfast had to stop as inconclusive, not as a violation", () => {
    const passed = '1 0 mark check {"lines":[]}';
    const ended = watch(
      `
        ${passed}
        2 0 mark check {"failure":"f","wasEnded":true,"lines":[]}`,
      { check: "c" },
    );
    expect([ended.told, ended.incidentProperties[0].inconclusiveReason]).toEqual([[], "c did not end."]);
    expect(watch(passed, { check: "c" }).incidentProperties[0]).toEqual({
      name: "check",
      claim: "app: check",
      tested: { checks: 1 },
    });
  });

  test.each([
    ["worker-stop worker:1 9", true],
    ["worker-stop worker:2 9", false],
    ["worker-terminate worker:1 9", false],
    ["reset worker:1 9", false],
  ])(
    "treats a worker's late response as unavoidable only if Holdfast paused that worker (fault %s: %s)",
    (fault, isUnavoidable) => {
      const { incidents } = watch(
        `
          200 1 answers 0 150
          900 0 fault ${fault}`,
        { answerWithinMs: 100 },
      );
      expect(incidents).toMatchObject([{ isUnavoidable, atNs: 200e6, evidence: [{ op: "deliver" }], lines: [] }]);
    },
  );
});

test.each(["1 0 mark load-start", "1 1 does 7", step("crash")])(
  "a round of an app run is included in the result once it has recorded an event such as '%s'",
  (story) => {
    expect(read([story]).rounds).toHaveLength(2);
  },
);

test.each([
  ["killed", true],
  ["stopping", true],
  ["crashed", true],
  ["started", false],
])("a worker process that is recorded as %s counts as ended: %s", (outcome, hasEnded) => {
  const [, round] = read([
    `
      ${step("crash")}
      1 2.3 is ${outcome} {"code":1}`,
  ]).rounds;
  const process = processOf({ worker: 2, incarnation: 3 });
  expect(round.endOf(process)?.outcome).toBe(hasEnded ? outcome : undefined);
  expect(round.endOf(processOf({ worker: 2 }))).toBeUndefined();
});

test("a worker kill is attributed to that worker's most recently started process", () => {
  const starts = `
    1 2 is started
    5 2.2 is started
    5 1.7 is started
    6 2.3 is started`;
  const [, round] = read([
    `
      ${step("crash")}
      ${starts}
      5 0 fault worker-kill worker:2
      7 0 fault reset worker:2`,
  ]).rounds;
  expect(round.faults.map(({ process }) => process)).toEqual([processOf({ worker: 2, incarnation: 2 }), undefined]);
});

test.each([
  ["output", true],
  ["file", true],
  ["requests", false],
])(
  "with side effects read from %s, a kill can lose the record of a side effect: %s",
  (source, hasSelfReportedEffects) => {
    expect(read([], { effects: { ...plan.effects, in: source } }).rounds[0].hasSelfReportedEffects).toBe(
      hasSelfReportedEffects,
    );
  },
);

test("a lost job whose name is known keeps that name, even if the list of unfinished jobs has another", () => {
  const story = `
    ${planned({ fault: "reset" })}
    1 0 adds 7
    9 0 mark copies-ended {"undone":["a"]}`;
  expect(read([story]).ledger.at(-1).name).toBe("7");
});

test.each([
  ["another competitor, which may be the real holder", 1100.4, 3, false],
  ["the previous holder", 1100.4, 1, true],
  ["another competitor, if the grant is certain", 1200, 3, true],
])(
  "an unchecked delete of a lock that was granted around its expiry is a theft unless it may be the owner's: %s",
  (_, grantMs, deleter, isStolen) => {
    const round = roundOf(
      2,
      `
        100 1 locks lock:7 1000
        ${grantMs} 2 locks lock:7 1000
        1210 3 locks lock:7 1000
        1300 ${deleter} deletes lock:7`,
    );
    round.events[2].phase = "fail";
    expect(listLockHolds(round.events)[1].isStolen).toBe(isStolen);
  },
);
