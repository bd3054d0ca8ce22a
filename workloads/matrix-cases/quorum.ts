import type { Scenario, ScenarioJob } from "../../harness/contracts/scenario.ts";
import { firstOf, needsCommandTimeout, needsOwnAcquire, needsQuorum } from "./needs.ts";
import { callsOf, faultDuringAcquire, faultWithinHold, othersAskedAfter, overlap, somebodyHeld } from "./reach.ts";
import { jobsOfOneKey, quick, steadyJobs } from "./timing.ts";

const TTL_MS = 500;

/**
 * Builds a scenario in which some of five nodes accept data but never answer. A client without a timeout waits for them
 * forever.
 */
function hole(nodes: 1 | 3, commandTimeoutMs?: number): Scenario {
  const limit = commandTimeoutMs === undefined ? "" : `, with a command timeout of ${commandTimeoutMs} ms`;
  return {
    name: `hole-${nodes}-of-5${commandTimeoutMs === undefined ? "" : "-timeout"}`,
    summary: `${nodes} of five nodes ${nodes === 1 ? "does" : "do"} not answer for 6.5 s${limit}`,
    correctLock:
      nodes === 1
        ? "Four nodes are a majority: jobs continue, and nothing hangs"
        : "Without a majority no lock is granted: every acquire returns in time, and jobs resume when the nodes answer again",
    notApplicable: commandTimeoutMs === undefined ? needsQuorum : firstOf(needsQuorum, needsCommandTimeout),
    plan: () => ({
      workers: 2,
      concurrency: 4,
      ttlMs: TTL_MS,
      visibilityMs: 600,
      commandTimeoutMs,
      load: { jobs: steadyJobs({ everyMs: 250, untilMs: 4_000, forMs: 50 }) },
      faults: `black-hole(at=700ms, for=6.5s, target=${nodes === 1 ? "node:5" : "node:3..5"})`,
      roundMs: 7_500,
    }),
    reach: [somebodyHeld, faultDuringAcquire("black-hole")],
    premises: [
      {
        check: "hygiene",
        class: "renewal after release",
        why: "the clients send their unanswered commands again when the nodes are back",
      },
    ],
    weight: 0.6,
  };
}

export const holes: readonly Scenario[] = [hole(1), hole(3), hole(1, 100), hole(3, 100)];

interface SplitView {
  name: string;
  summary: string;
  correctLock: string;
  /** The fault to inject on node 3, the only node that both clients' majorities share. */
  fault: string;
  faultName: string;
}

/**
 * Builds a scenario in which two clients reach different majorities of five nodes. The first client reaches nodes 1 to
 * 3, and the second reaches nodes 3 to 5. Only node 3 can refuse the second client, so if it loses the key, both
 * clients get the lock.
 */
function splitView({ name, summary, correctLock, fault, faultName }: SplitView): Scenario {
  return {
    name,
    summary,
    correctLock,
    notApplicable: firstOf(needsOwnAcquire, needsQuorum, needsCommandTimeout),
    plan: () => ({
      ...quick,
      workers: 2,
      ttlMs: 4_000,
      commandTimeoutMs: 100,
      load: {
        jobs: jobsOfOneKey([
          { atMs: 200, forMs: 2_200 },
          { atMs: 500, forMs: 400 },
        ]),
      },
      faults: [
        "partition(a=client:1, b=node:4+node:5, for=3.5s)",
        "partition(a=client:2, b=node:1+node:2, for=3.5s)",
        fault,
      ].join(", "),
      roundMs: 3_600,
    }),
    reach: [faultWithinHold(faultName), othersAskedAfter(faultName)],
    premises: [
      {
        check: "hygiene",
        class: "renewal after release",
        why: "commands that the partition delayed reach the nodes when it heals",
      },
    ],
  };
}

export const nodeClockJump = splitView({
  name: "node-clock-jump",
  summary:
    "The clock of one of five nodes jumps 10 s ahead while a partition lets two clients reach different majorities of the nodes",
  correctLock: "Redlock relies on clocks that do not jump, so no lock is safe without fencing tokens",
  fault: "redis-clock(step=+10s, target=node:3, at=1.2s)",
  faultName: "redis-clock",
});

export const nodeAmnesia = splitView({
  name: "node-amnesia",
  summary:
    "One of five nodes restarts without its data while a partition lets two clients reach different majorities of the nodes",
  correctLock:
    "Redlock assumes that a node that lost its data stays down for longer than the TTL, so no lock is safe without fencing tokens",
  fault: "redis-restart(emptied=yes, target=node:3, at=1.2s)",
  faultName: "redis-restart",
});

const CLIENTS = 6;
const BURSTS = 6;

export const herd: Scenario = {
  name: "herd",
  summary: "Six clients ask five nodes for one key at the same instant, repeatedly",
  correctLock:
    "At most one client gets the lock, and if no client wins a majority of the nodes, one succeeds soon after",
  notApplicable: firstOf(needsOwnAcquire, needsQuorum),
  plan: () => ({
    workers: CLIENTS,
    ttlMs: 1_000,
    visibilityMs: 200,
    claimIntervalMs: 50,
    load: {
      jobs: Array.from({ length: BURSTS }, (_, burst) => burst).flatMap((burst): ScenarioJob[] =>
        Array.from({ length: CLIENTS }, () => ({ key: `k${burst + 1}`, atMs: 100 + burst * 600, forMs: 20 })),
      ),
    },
    faults: "",
    roundMs: 3_800,
  }),
  reach: [
    {
      name: "four clients requested one key concurrently",
      reached(round) {
        const calls = callsOf(round, "acquire");
        return calls.some(
          (call) => calls.filter((other) => other.key === call.key && overlap(call, other)).length >= 4,
        );
      },
    },
  ],
  weight: 1.6,
};
