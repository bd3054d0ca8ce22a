import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import type { HistoryEvent } from "../../../harness/contracts/history.ts";
import { judgeLock } from "../../../harness/lock/judge.ts";
import { blind, command, event, execution, planOf, runOf } from "./hand-written.ts";

const by = (worker: number, atMs: number, text: string) => command(atMs, text, { worker, by: `127.0.0.1:${worker}` });
const inScript = (worker: number, atMs: number, token: string, ...texts: string[]) => [
  by(worker, atMs, `EVALSHA release 1 k1 ${token}`),
  ...texts.map((text) => command(atMs, text, { worker, by: "lua", scriptArgs: [token] })),
];

/** Worker 1's lease expires, worker 2 acquires the key, and then worker 1 sends these commands. */
function afterTakeover(commands: readonly HistoryEvent[], second = "t2") {
  const events = [
    ...execution({ worker: 1, acquire: [0, 10], release: [900, 1_510] }),
    ...execution({ worker: 2, job: "j2", acquire: [1_200, 1_210], release: [2_000, 2_010] }),
    by(1, 5, "SET k1 t1 NX PX 1000"),
    by(2, 1_205, `SET k1 ${second} NX PX 1000`),
    ...commands,
  ];
  return judgeLock(runOf(events)).findings.filter(
    ({ kind, property }) => kind === "violation" && property === "ownership",
  );
}

test.for(["DELEX k1 IFEQ t1", "DELIFEQ k1 t1", "SET k1 t1 IFEQ t1 PX 1000"])(
  "a former holder's %s does not affect the next holder's key",
  (text) => {
    expect(afterTakeover([by(1, 1_500, text)])).toEqual([]);
  },
);

test.for([
  ["DEL k1", "deleted"],
  ["PEXPIRE k1 1000", "extended"],
  ["SET k1 t1 XX PX 1000", "replaced"],
] as const)("a former holder's %s on the next holder's key violates ownership", ([text, kind]) => {
  expect(afterTakeover([by(1, 1_500, text)])).toMatchObject([
    {
      class: kind,
      diagnosis: { certainty: "proven", cause: expect.stringContaining("does not check who owns the key") },
    },
  ]);
});

test("a GET before the takeover and a DEL after it are diagnosed as a non-atomic release", () => {
  expect(afterTakeover([by(1, 905, "GET k1"), by(1, 1_500, "DEL k1")])).toMatchObject([
    { diagnosis: { certainty: "proven", cause: expect.stringContaining("sends DEL as a separate command") } },
  ]);
});

test("a release script that compares tokens but deletes another holder's key gets a diagnosis only if both holders had the same token", () => {
  const release = inScript(1, 1_500, "t1", "GET k1", "DEL k1");
  expect(afterTakeover(release, "t1")[0]?.diagnosis?.cause).toContain("Both holders had the same token");
  expect(afterTakeover(release)).toMatchObject([{ class: "deleted", diagnosis: undefined }]);
});

test("another worker's script may set a very long cleanup TTL on a held lock's key, but not a lease-length TTL", () => {
  const extending = (ttlMs) => afterTakeover(inScript(1, 1_500, "t1", "GET k1", `PEXPIRE k1 ${ttlMs}`));
  expect(extending(3_600_000)).toEqual([]);
  expect(extending(1_000)).toMatchObject([{ class: "extended" }]);
});

test("ownership is not judged for a key during a gap in the trace", () => {
  expect(afterTakeover([blind(1_400, 100), by(1, 1_500, "DEL k1")])).toEqual([]);
});

test("a holder's DEL of its own lock key without an owner check is only a warning", () => {
  const own = execution({ worker: 1, acquire: [0, 10], release: [500, 510] });
  const { findings, warnings } = judgeLock(runOf([...own, by(1, 5, "SET k1 t1 NX PX 1000"), by(1, 505, "DEL k1")]));
  expect([findings, warnings]).toMatchObject([[], [{ check: "ownership", class: "unguarded" }]]);
});

test("a Redis key that does not contain its lock's name is identified from the acquire that wrote it", () => {
  const hashed = (event: HistoryEvent) => {
    const { key: _, ...unnamed } = event;
    return event.op === "trace" ? unnamed : event;
  };
  const events = [
    ...execution({ worker: 1, acquire: [0, 10], release: [1_500, 1_510] }),
    ...execution({ worker: 2, job: "j2", acquire: [1_200, 1_210], release: [2_000, 2_010] }),
    by(1, 5, "SET 9f3a a NX PX 1000"),
    by(2, 1_205, "SET 9f3a b NX PX 1000"),
    by(1, 1_505, "DEL 9f3a"),
  ];
  expect(judgeLock(runOf(events.map(hashed))).findings).toContainEqual(expect.objectContaining({ class: "deleted" }));
});

test.for([
  ["late-trace", "l0", 2, []],
  ["redlock-article", "redlock", 1, []],
  ["late-trace", "l12", 2, ["replaced"]],
] as const)(
  "the ownership check works on a busy machine's trace that does not record which worker sent each command: %s of %s",
  ([file, arm, round, expected]) => {
    const lines = readFileSync(new URL(`../../fixtures/histories/${file}.ndjson`, import.meta.url), "utf8");
    const events = lines
      .trim()
      .split("\n")
      .map((line) => JSON.parse(line) as HistoryEvent);
    const armRounds = [{ arm, round, events: events.filter((event) => event.arm === arm) }];
    const { findings } = judgeLock({ plan: planOf({ ttlMs: 15_000 }), armRounds });
    expect(findings.filter(({ check }) => check === "ownership").map((one) => one.class)).toEqual(expected);
  },
);

test("a Redis key that one job wrote and released is not attributed to another job that was acquiring in the same worker", () => {
  const events = [
    ...execution({ worker: 1, acquire: [0, 510], release: [520, 900] }),
    ...execution({ worker: 1, job: "j2", acquire: [300, 899], release: [950, 960] }),
    ...execution({ worker: 1, job: "j3", acquire: [400, 900], release: [950, 960] }),
    ...inScript(1, 505, "a", "ZADD k1 1 a", "PEXPIRE k1 1000"),
    ...inScript(1, 505.001, "b", "ZADD k1 1 b", "PEXPIRE k1 1000"),
    ...inScript(1, 525, "a", "ZREM k1 a"),
  ];
  const { findings } = judgeLock(runOf(events));
  expect(findings.filter(({ kind, property }) => kind === "violation" && property === "ownership")).toEqual([]);
});

const owner = (worker, sinceMs) => ({ worker, sinceNs: sinceMs * 1e6 });

test.for([
  ["the holder, reported late", undefined, [owner(1, 490)], []],
  ["another worker, reported late", undefined, [owner(2, 490)], ["extended"]],
  ["the holder, after another worker had used it", 2, [owner(2, 0), owner(1, 490)], []],
  ["another worker, and only later to the holder", 1, [owner(2, 0), owner(1, 800)], ["extended"]],
])(
  "the ownership check attributes a renewal to the right worker if its client address, which can be reused, belongs to %s",
  ([, worker, owners, expected]) => {
    const client = "127.0.0.1:9";
    const events = [
      ...execution({ worker: 1, acquire: [0, 10], release: [900, 910] }),
      by(1, 5, "SET k1 secret NX PX 1000"),
      // Worker 2 is the only worker with an acquire in progress, so guessing the sender would wrongly blame it.
      ...execution({ worker: 2, job: "j2", key: "k2", acquire: [400, 600], release: [700, 710] }),
      command(500, "EVALSHA renew 1 k1 secret", { worker, by: client }),
      command(500, "PEXPIRE k1 1000", { worker, by: "lua", scriptArgs: ["secret"] }),
      event([1_000, "trace", "info", { detail: { kind: "owners", node: 1, client, owners } }]),
    ].map((one) => (one.op === "trace" ? { ...one, key: undefined } : one));
    const { findings } = judgeLock(runOf(events));
    expect(findings.filter(({ check }) => check === "ownership").map((one) => one.class)).toEqual(expected);
  },
);
