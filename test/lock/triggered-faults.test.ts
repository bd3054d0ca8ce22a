// @module-tag long
// @module-tag build

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import type { HistoryEvent } from "../../harness/contracts/history.ts";
import { type LockRun, ROUNDS_ONLY, runLock } from "../support/run-harness.ts";

/** Options for a run of one short round. */
const quick = (jobTime: string) => [
  "--rounds",
  "1",
  "--duration",
  "2s",
  "--workers",
  "2",
  "--rate",
  "600",
  "--job-time",
  `constant(${jobTime})`,
  "--visibility",
  "500ms",
];

function eventsOf({ folder }: LockRun, arm: string): HistoryEvent[] {
  const lines = readFileSync(join(folder, "history.ndjson"), "utf8").trimEnd().split("\n").slice(1);
  return lines.map((line) => JSON.parse(line) as HistoryEvent).filter((event) => event.arm === arm);
}

const faultErrors = ({ result }: LockRun) => result.faults.flatMap(({ error }) => error ?? []);

describe("faults triggered between a Redis command and its reply", () => {
  test("a worker killed between the two commands of an acquire leaves a key without a TTL behind", async () => {
    const trouble = 'worker-kill(on=command(SETNX, "*lock:*"), nth=3, target=worker:1)';
    const run = await runLock([
      ...quick("20ms"),
      "--lock",
      "broken-setnx-then-pexpire",
      "--ttl",
      "300ms",
      ROUNDS_ONLY,
      "--faults",
      trouble,
    ]);
    expect(faultErrors(run)).toEqual([]);
    const events = eventsOf(run, "broken-setnx-then-pexpire");
    const kill = events.find(({ op }) => op === "fault")!;
    const asked = events.filter(({ op, phase, worker }) => op === "acquire" && phase === "invoke" && worker === 1);
    const answered = events.filter(({ op, phase, worker, incarnation }) => {
      return op === "acquire" && phase !== "invoke" && worker === 1 && incarnation === 1;
    });
    const first = asked.filter(({ incarnation }) => incarnation === 1);
    expect(first.length).toBeGreaterThan(answered.length);
    expect(kill.atNs).toBeGreaterThan(first.at(-1)!.atNs);
    // The key never expires, so its job never runs.
    expect(run.result.findings.map(({ check }) => check)).toContain("lost work");
  });

  test("a release still works after SCRIPT FLUSH, and a worker paused at its acquire sees the reply only after resuming", async () => {
    const trouble =
      'redis-script-flush(on=command(SET NX, "*lock:*"), nth=2), ' +
      'worker-stop(on=command(SET NX, "*lock:*"), nth=4, target=worker:2, for=500ms)';
    const run = await runLock([...quick("20ms"), ROUNDS_ONLY, "--faults", trouble]);
    expect(faultErrors(run)).toEqual([]);
    expect(run.result.faults.filter(({ arm }) => arm === "set-nx").every(({ injectedAtMs }) => injectedAtMs)).toBe(
      true,
    );
    const events = eventsOf(run, "set-nx");
    const [stop, resume] = events.filter(({ op, detail }) => op === "fault" && detail?.name === "worker-stop");
    const during = (event: HistoryEvent) => event.atNs > stop!.atNs && event.atNs < resume!.atNs;
    // The worker sent its acquire before the pause, and received the reply after it.
    const mine = events.filter(({ op, worker }) => op === "acquire" && worker === 2);
    expect(mine.filter(during)).toEqual([]);
    const open = mine.filter(({ atNs, phase }) => phase === "invoke" && atNs < stop!.atNs).at(-1)!;
    const answer = mine.find(({ phase, execution }) => phase !== "invoke" && execution === open.execution)!;
    expect(answer.atNs).toBeGreaterThan(resume!.atNs);
    // No release fails, because the client resends the script after NOSCRIPT.
    expect(events.filter(({ op, phase }) => op === "release" && phase === "fail")).toEqual([]);
  });

  test("a fault with on=extend waits for the lock's first renewal", async () => {
    const trouble = "redis-pause(on=extend, for=100ms)";
    const args = ["--lock", "set-nx-renewing", "--ttl", "600ms", ROUNDS_ONLY, "--faults", trouble];
    const run = await runLock([...quick("400ms"), ...args]);
    expect(faultErrors(run)).toEqual([]);
    const pause = run.result.faults.find(({ arm }) => arm === "set-nx-renewing")!;
    expect(pause.injectedAtMs).toBeGreaterThan(190);
  });
});

describe("Redlock when two partitioned clients reach majorities that share one node", () => {
  // client:1 reaches nodes 1, 2 and 3, and client:2 reaches nodes 3, 4 and 5, so node 3 decides who gets a majority.
  const split = "partition(a=client:1, b=node:4+node:5), partition(a=client:2, b=node:1+node:2)";
  const quorum = ["--topology", "redlock", "--lock", "redlock", "--keys", "1", "--ttl", "10s", "--on-skip", "drop"];
  // The worker without the lock requests it again every 100 ms, for as long as the first hold lasts.
  const load = ["--rounds", "1", "--duration", "1s", "--workers", "2", "--rate", "600", "--arrivals", "constant"];
  const args = [...load, ...quorum, "--job-time", "constant(1500ms)", "--concurrency", "1", "--no-control"];
  const overlaps = ({ result }: LockRun) =>
    result.findings
      .filter(({ check, arm }) => check === "exclusion" && arm === "redlock")
      .map(({ class: kind }) => kind);

  test.each([
    // Inject after the grant: a clock jump expires only existing keys, and a node that is down during the acquire does
    // not vote.
    ["a clock that jumps", "redis-clock(step=+20s, target=node:3, on=grant)"],
    ["a node that forgets", "redis-restart(emptied=yes, target=node:3, on=grant)"],
  ])("violates mutual exclusion given %s", async (_, fault) => {
    const run = await runLock([...args, ROUNDS_ONLY, "--faults", `${split}, ${fault}`]);
    expect(faultErrors(run)).toEqual([]);
    expect(overlaps(run)).toEqual(["broken assumption"]);
  });

  test("keeps mutual exclusion if the shared node is healthy", async () => {
    const run = await runLock([...args, ROUNDS_ONLY, "--faults", split]);
    expect(faultErrors(run)).toEqual([]);
    expect(overlaps(run)).toEqual([]);
  });
});
