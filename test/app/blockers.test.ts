import { expect, test } from "vitest";
import { PersistentKeys } from "../../harness/jobs/infer/persistent-keys.ts";
import { CALM, judgeStories, mark, stuckUntil, trialOf } from "./judge-stories.ts";

/** Returns the `lasting-keys` mark that a round records after these commands, each written as `ms worker command`. */
function markKeys(lines: readonly string[]): string {
  const keys = new PersistentKeys();
  for (const line of lines) {
    const [ms, worker, ...words] = line.split(" ");
    keys.note({ serverMs: Number(ms), db: 0, worker: Number(worker), client: "", words }, 1, Number(ms) * 1e6);
  }
  return mark(89_000, "lasting-keys", { keys: keys.list(), temporary: [...keys.temporary] });
}

const killed = `
  ${trialOf("worker-kill", "worker:1")}
  1000 1 is killed
  89000 1 is last-command {"command":"GET a"}`;
const explain = (calm: string[], later: string[], harm = stuckUntil("never")) =>
  judgeStories([
    `
      ${CALM}
      ${markKeys(calm)}`,
    `
      ${killed}
      ${harm}
      ${markKeys(later)}`,
  ]).findings[0];

test.each([
  ["worker 1 wrote it with SETNX", ["1 1 SETNX k 1", "2 1 DEL k"], ["990 1 SETNX k 1", "5000 2 SETNX k 1"]],
  ["worker 1 wrote it with SET", ["1 1 SET k 1", "2 1 DEL k"], ["990 1 SET k 1", "5000 2 EXISTS k"]],
  ["the producer wrote it with SET", ["1 0 SET k 1 NX", "2 1 DEL k"], ["990 0 SET k 1 NX", "5000 0 SET k 1 NX"]],
  [
    "worker 1 wrote it with INCR",
    [],
    ["1 2 INCR k", "2 2 PEXPIRE k 500", "9 2 INCR k", "990 1 INCR k", "5000 2 INCR k"],
  ],
  ["worker 1 wrote it with INCR", [], ["980 2 INCR k", "990 1 INCR k", "995 2 INCRBY k -1", "5000 2 GET k"]],
])(
  "if jobs are stuck after a worker is killed, the finding names the key that was left without a TTL: %s",
  (words, calm, later) => {
    expect(explain(calm, later)).toMatchObject({
      class: "key without a TTL",
      message: expect.stringContaining(`Worker 1 was killed after GET a. The key k was left without a TTL: ${words}`),
    });
  },
);

test.each([
  ["a total", ["1 1 INCR k"], ["990 1 INCR k", "5000 2 INCR k"]],
  ["a flag that nobody asks for", ["1 1 SET k 1", "2 1 DEL k"], ["990 1 SET k 1"]],
  ["the cache of a living worker", ["1 1 SET k 1", "2 1 DEL k"], ["990 2 SET k 1", "5000 2 GET k"]],
  ["a flag with a TTL", [], ["990 1 SET k 1 NX EX 600", "5000 2 SET k 1 NX EX 600"]],
])(
  "the finding for stuck jobs names the killed worker, but does not blame a Redis key that is %s",
  (_, calm, later) => {
    expect(explain(calm, later)).toMatchObject({
      class: "stuck data",
      message: expect.stringMatching(/Worker 1 was killed after GET a\.$/),
    });
  },
);

test("the finding for a lost job names that job's leftover deduplication key, not another job's", () => {
  const later = ["9 1 SETNX seen:6 1", "990 1 SETNX seen:7 1", "5000 2 SETNX seen:7 1", "5001 2 SETNX seen:6 1"];
  expect(explain([], later, "500 0 adds 7")?.message).toMatch(/The key seen:7 was left without a TTL.*refused\.$/);
});

test("if jobs are stuck after several worker kills, the finding does not guess which kill caused it", () => {
  const { message } = explain(
    [],
    [],
    `
      1500 2 is killed
      89000 2 is last-command {"command":"GET b"}
      ${stuckUntil("never")}`,
  );
  expect(message).toContain("do not show which of 2 worker deaths");
  expect(message).not.toContain("GET");
});

test("the finding for a worker crash names the worker's last command", () => {
  const story = `
    ${CALM}
    5 1 is crashed {"code":3}
    89000 1 is last-command {"command":"LPOP jobs"}`;
  expect(judgeStories([story]).statusReason).toContain("Worker 1 ended by itself (exit code 3) after LPOP jobs.");
});

const LOCKS = `
  1 1 locks lock:a 86400000
  2 1 unlocks lock:a
  3 1 locks lock:a 86400000
  4 1 unlocks lock:a`;

test("the finding for stuck jobs names a dead worker's lock and its long TTL", () => {
  const story = `
    ${killed}
    990 1 locks lock:a 86400000
    ${stuckUntil("never")}`;
  const [{ message }] = judgeStories([
    `
      ${CALM}
      ${LOCKS}`,
    story,
  ]).findings;
  expect(message).toMatch(/Worker 1 exited while holding the lock lock:a, whose TTL is (24 h|1 d)/);
});

test.each([
  [1, ""],
  [0, "0 2 locks lock:a 86400000"],
])(
  "a worker that exits on SIGTERM while holding a lock gets a warning, unless such locks also remain without faults (%i warnings, extra fault-free event '%s')",
  (count, kept) => {
    const stop = `
      990 1 locks lock:a 86400000
      1000 1 is stopping
      1001 1 is exited`;
    const { warnings } = judgeStories([
      `
        ${CALM}
        ${kept}
        ${LOCKS}`,
      `
        ${trialOf("worker-terminate", "worker:1")}
        ${stop}`,
    ]);
    expect(warnings.filter((warning) => warning.includes("interrupts a job"))).toHaveLength(count);
  },
);

test.each([
  ["timeout expired", 2_100, "not tested"],
  ["timeout expired", 1_900, "violated"],
  ["KeyError", 2_900, "violated"],
])(
  "if a worker crashes with the error '%s' after waiting %i ms for a CPU, the no-crash property is %s",
  (lastError, waitedMs, state) => {
    const crash = `
      ${mark(5_000, "waited", { waitedMs })}
      5000 2 is crashed ${JSON.stringify({ code: 1, lastError })}`;
    const { properties } = judgeStories([
      CALM,
      `
        ${killed}
        ${crash}`,
    ]);
    expect(properties.find(({ name }) => name === "no crash").state).toBe(state);
  },
);
