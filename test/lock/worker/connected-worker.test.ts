import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import type { HistoryEvent } from "../../../harness/contracts/history.ts";
import type { AcquireOutcome, Lock } from "../../../harness/contracts/lock-adapter.ts";
import { openJournal } from "../../../harness/history/journal.ts";
import type { WorkerAssignment } from "../../../harness/lock/messages.ts";
import { runClosedLoopLoad } from "../../../harness/lock/worker/closed-loop.ts";
import { type ConnectedWorker, watchLeakedHandles } from "../../../harness/lock/worker/connected-worker.ts";

let folder: string;
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "holdfast-saturation-"));
});
afterEach(() => rmSync(folder, { recursive: true, force: true }));

/** Runs four lock cycles, two at a time, and returns the journal's entries. */
async function entriesOf(
  { holdMs, acquire, routine }: { holdMs?: number; acquire?: () => AcquireOutcome } & Pick<Lock, "routine"> = {},
  token = 'a "quoted" token',
): Promise<HistoryEvent[]> {
  const file = join(folder, "journal.ndjson");
  const who = { round: 1, arm: "lock", worker: 2, incarnation: 1 };
  const journal = openJournal({ file, startedAtMonotonicNs: String(process.hrtime.bigint()), ...who });
  const lock: Pick<Lock, "acquire" | "release" | "routine"> = {
    ...(routine && { routine }),
    acquire: async () => acquire?.() ?? { outcome: "granted", token },
    release: async () => ({ outcome: "released" }),
  };
  let end = async () => {};
  const lockRef = { name: "my-lock", path: "/my-lock.ts", options: {} };
  const assignment = { worker: 2, incarnation: 1, plan: { ttlMs: 1_000 }, arm: { lock: lockRef } } as WorkerAssignment;
  const connected = { lock, journal, assignment, beforeClose: (how: () => Promise<void>) => (end = how) };
  runClosedLoopLoad(connected as unknown as ConnectedWorker, {
    kind: "max",
    inFlight: 2,
    cycles: 4,
    ...(holdMs ? { holdMs } : {}),
  });
  // Wait for the load to finish its four cycles, so that `end` does not cut it short.
  await new Promise((resolve) => setTimeout(resolve, 30));
  await end();
  journal.close();
  const lines = readFileSync(file, "utf8").trim().split("\n");
  return lines.map((line) => JSON.parse(line) as HistoryEvent);
}

const steps = (events: readonly HistoryEvent[], key: string) =>
  events.filter((event) => event.key === key).map(({ op, phase, outcome }) => [op, phase, outcome ?? ""].join(" "));

test("with --rate max, each cycle records the acquire with its duration, the release call and its result", async () => {
  const events = await entriesOf();
  const keys = [...new Set(events.map(({ key }) => key!))];
  expect(keys).toHaveLength(4);
  for (const key of keys) {
    expect(steps(events, key)).toEqual(["acquire ok granted", "release invoke ", "release ok released"]);
  }
  for (const { token } of events) expect(token).toBe('a "quoted" token');
  for (const { op, detail } of events) {
    if (op === "acquire") expect(detail?.tookNs).toBeGreaterThanOrEqual(0);
  }
});

const fail = () => Promise.reject(new Error("down"));

test.each<[NonNullable<Lock["routine"]>["run"], string[]]>([
  [(_, work) => work(), ["acquire ok granted", "release invoke ", "release ok released"]],
  [(_, work) => work().then(fail), ["acquire ok granted", "release invoke ", "release info unknown"]],
  [async () => {}, ["acquire fail refused"]],
  [fail, ["acquire fail failed"]],
])("--rate max calls a withLock function directly: %#", async (run, expected) => {
  const acquire = () => expect.unreachable("the wrapper was used");
  expect(steps(await entriesOf({ acquire, routine: { run } }), "2.1-0-0")).toEqual(expected);
});

test("with --rate max and a hold time, the start of each acquire is recorded as a separate event", async () => {
  const events = await entriesOf({ holdMs: 2 });
  for (const key of new Set(events.map(({ key }) => key!))) {
    expect(steps(events, key)).toEqual([
      "acquire invoke ",
      "acquire ok granted",
      "release invoke ",
      "release ok released",
    ]);
  }
});

test("a worker records an unsuccessful acquire, and does not call release for it", async () => {
  const refused = await entriesOf({ acquire: () => ({ outcome: "refused" }) });
  expect(refused.map(({ op, phase }) => `${op} ${phase}`)).toEqual(new Array(4).fill("acquire fail"));
  const unknown = await entriesOf({ acquire: () => ({ outcome: "indeterminate", error: new Error("timeout") }) });
  expect(unknown.slice(4).map(({ op, phase }) => `${op} ${phase}`)).toEqual(new Array(4).fill("acquire info"));
});

test("a worker's leak check reports only timers and sockets that were opened after it started, once each", async () => {
  const open = ["PipeWrap", "Timeout"];
  const leftovers = watchLeakedHandles(() => [...open]);
  expect(await leftovers(0)).toEqual([]);
  open.push("Timeout", "TCPSocketWrap", "FSReqCallback");
  expect(await leftovers(0)).toEqual(["Timeout", "TCPSocketWrap"]);
});

test("a worker's leak check does not report an existing client that switches from connecting to waiting for a retry", async () => {
  let open = ["TCPSocketWrap"];
  const leftovers = watchLeakedHandles(() => open);
  open = ["Timeout"];
  expect(await leftovers(0)).toEqual([]);
  open = ["Timeout", "TCPSocketWrap"];
  expect(await leftovers(0)).toEqual(["Timeout"]);
});

test("a worker's leak check does not report a socket that closes within the time limit", async () => {
  const open = ["PipeWrap"];
  const leftovers = watchLeakedHandles(() => [...open]);
  open.push("TCPSocketWrap");
  setTimeout(() => open.pop(), 20);
  expect(await leftovers(10_000)).toEqual([]);
});

test("a worker's leak check counts each poll as 10 ms of its time limit, however late the poll runs", async () => {
  let looks = 0;
  const leftovers = watchLeakedHandles(() => {
    looks += 1;
    return looks === 1 ? [] : ["Timeout"];
  });
  expect(await leftovers(50)).toEqual(["Timeout"]);
  expect(looks).toBe(1 + 6);
});

test("a worker's leak check reports a real timer until it is cleared", async () => {
  const leftovers = watchLeakedHandles();
  // Start several timers, because one of the test runner's own timers may end in the meantime and offset a single one.
  const timers = Array.from({ length: 10 }, () => setInterval(() => {}, 10_000));
  expect(await leftovers(30)).toContain("Timeout");
  for (const timer of timers) clearInterval(timer);
  expect(await leftovers(10_000)).toEqual([]);
});
