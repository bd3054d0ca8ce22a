// @module-tag long
// @module-tag build

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { lockResultSchema } from "../../harness/results/lock-schema.ts";
import { matrixResultSchema } from "../../harness/results/matrix-schema.ts";
import { folderForTest, latestRun, ROUNDS_ONLY, startHarness } from "../support/run-harness.ts";

/** A public bug report. */
interface Bug {
  what: string;
  reports: readonly string[];
  /**
   * The lock with the defect. If the report is not about an npm library, this is a built-in lock of the same design.
   */
  lock: string;
  /** A correct lock that must have no finding in the same situation. */
  sound?: string;
  /** How to reproduce the bug: a scenario of `harness matrix`, or options for `harness lock`. */
  situation: string | Record<string, string>;
  /**
   * Each pattern must match a finding or warning (`check: class: message`), or a lost-lock notification
   * (`lost: reason`).
   */
  shows: readonly RegExp[];
}

const BUGS: readonly Bug[] = [
  {
    what: "redlock grants an expired lock",
    reports: ["https://github.com/mike-marcacci/node-redlock/pull/369"],
    lock: "redlock-5",
    sound: "redlock-4",
    situation: "late-replies",
    shows: [/^validity: dead grant/],
  },
  {
    what: "redlock leaves a timer behind",
    reports: ["https://github.com/mike-marcacci/node-redlock/pull/369"],
    lock: "redlock-5-using",
    // The job ends while the first renewal waits for its replies.
    situation: { topology: "redlock", "job-time": "constant(460ms)", faults: "latency(base=40ms)" },
    shows: [/^hygiene: lost after release/],
  },
  {
    what: "redlock counts from the first try",
    reports: ["https://github.com/mike-marcacci/node-redlock/issues/296"],
    lock: "redlock-5-using(retries=10)",
    sound: "sesamecare-redlock-using(retries=10)",
    situation: { topology: "redlock", "job-time": "constant(2.5s)", visibility: "10s", faults: "none" },
    // Giving up a lock too early violates no check, so only the lost-lock notification shows it.
    shows: [/^lost: Cannot extend an already-expired lock/],
  },
  {
    what: "redis-semaphore ends the process",
    reports: ["https://github.com/swarthy/redis-semaphore/issues/199"],
    lock: "redis-semaphore",
    sound: "set-nx-renewing",
    // The Redis pause is timed to overlap a renewal of each lock.
    situation: {
      "job-time": "constant(2s)",
      "command-timeout": "100ms",
      faults: "redis-pause(on=grant, after=600ms, for=350ms)",
    },
    shows: [/^hygiene: (unplanned exit|unhandled error): .*Command timed out/],
  },
  {
    what: "redis-semaphore loses a paused lock",
    reports: ["https://github.com/swarthy/redis-semaphore/issues/9"],
    lock: "redis-semaphore",
    situation: { "job-time": "constant(4s)", faults: "worker-stop(on=grant, target=worker:1, for=3s)" },
    shows: [/^exclusion: expired hold/, /^lost: Lost mutex for key/],
  },
  {
    what: "one silent node holds up acquire",
    reports: ["https://github.com/go-redsync/redsync/issues/140", "https://github.com/redisson/redisson/issues/1636"],
    lock: "redlock-4",
    sound: "redlock-5",
    situation: "hole-1-of-5",
    shows: [/^hang: acquire/],
  },
  {
    what: "a bare majority loses one node",
    reports: ["https://github.com/go-redsync/redsync/issues/186"],
    lock: "redlock-4",
    situation: "node-amnesia",
    shows: [/^exclusion: broken assumption: .*restart without data/],
  },
  {
    what: "renewals skip restarted nodes",
    reports: ["https://github.com/go-redsync/redsync/pull/147"],
    lock: "redlock-5-using",
    sound: "redis-semaphore-redlock",
    situation: {
      topology: "redlock",
      "job-time": "constant(5s)",
      faults:
        "redis-restart(emptied=yes, target=node:1+node:2, at=1.2s), redis-restart(emptied=yes, target=node:3, at=3.2s)",
    },
    shows: [/^exclusion: broken assumption: .*restart without data/, /^lost: .*unable to achieve a quorum/],
  },
  {
    what: "a failed renewal is only logged",
    reports: ["https://github.com/redisson/redisson/issues/4698"],
    lock: "redis-kit-lock-auto",
    sound: "set-nx-renewing",
    situation: "lost-renewals",
    shows: [/^exclusion: broken promise: .*did not know/, /^renewal: ran out/],
  },
  {
    what: "renewals outlive a failed release",
    reports: ["https://github.com/redisson/redisson/issues/1602"],
    lock: "broken-renewal-outlives-release",
    sound: "set-nx-renewing",
    situation: { "job-time": "constant(200ms)", faults: "error-reply(command=EVAL, script=del, nth=1)" },
    shows: [/^orphan lock: renewed after a failed release/],
  },
  {
    what: "a crash leaves a key without a TTL",
    reports: ["https://github.com/redis/redis-py/issues/818"],
    lock: "broken-setnx-then-pexpire",
    sound: "set-nx",
    situation: "kill-between",
    shows: [/^orphan lock: no TTL/],
  },
];

/** Options for a run in which two workers get four jobs with the same key. */
const FOUR_JOBS = "--no-control --rounds 1 --workers 2 --keys 1 --arrivals constant --rate 60 --duration 4s --ttl 1s";

const lineOf = (finding: { check: string; class: string; message: string }) =>
  `${finding.check}: ${finding.class}: ${finding.message}`;

/** Runs all the given locks in virtual time, in one process. */
async function simulate(args: readonly string[], locks: readonly string[]) {
  const cwd = folderForTest();
  const common = ["--virtual", "--seed", "1", "--json", "--reporter", "terminal"];
  const { stdout, stderr } = await startHarness(
    [...args, ...common, ...locks.flatMap((lock) => ["--lock", lock])],
    cwd,
  );
  expect(stdout, stderr).not.toBe("");
  return { json: JSON.parse(stdout) as unknown, folder: latestRun(cwd) };
}

/** Runs a matrix scenario, and returns each lock's findings. */
async function playScenario(scenario: string, locks: readonly string[]): Promise<string[][]> {
  const { json } = await simulate(["matrix", "--scenario", scenario], locks);
  const { cells } = matrixResultSchema.parse(json);
  return locks.map((lock) => {
    const cell = cells.find((candidate) => candidate.lock === lock);
    expect(["held", "broke", "hung"], cell?.reason).toContain(cell?.verdict);
    return cell?.evidence.map(lineOf) ?? [];
  });
}

/** Runs four jobs, and returns each lock's findings and lost-lock notifications. */
async function playJobs(options: Record<string, string>, locks: readonly string[]): Promise<string[][]> {
  const flags = Object.entries(options).flatMap(([name, value]) => [`--${name}`, value]);
  const { json, folder } = await simulate(["lock", ROUNDS_ONLY, ...FOUR_JOBS.split(" "), ...flags], locks);
  const { findings, suspicions = [], arms } = lockResultSchema.parse(json);
  expect(arms.filter(({ jobs }) => jobs.executed > 0).map(({ name }) => name)).toEqual(locks);
  const losses = readFileSync(join(folder, "history.ndjson"), "utf8")
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line) as { op?: string; arm?: string; error?: string })
    .filter(({ op }) => op === "lost");
  return locks.map((lock) => [
    ...[...findings, ...suspicions].filter(({ arm }) => arm === lock).map(lineOf),
    ...losses.filter(({ arm }) => arm === lock).map(({ error }) => `lost: ${error}`),
  ]);
}

test.each(BUGS)(
  "Holdfast reproduces a publicly reported lock bug: $what",
  async ({ lock, sound, situation, shows }) => {
    const locks = sound ? [lock, sound] : [lock];
    const [ofLock, ofSound] = await (typeof situation === "string"
      ? playScenario(situation, locks)
      : playJobs(situation, locks));
    for (const pattern of shows) expect(ofLock).toContainEqual(expect.stringMatching(pattern));
    if (sound) expect(ofSound).toEqual([]);
  },
);
