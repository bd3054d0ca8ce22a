import { expect, test } from "vitest";
import { LastingKeys } from "../../../../harness/app/infer/lasting-keys.ts";
import { CALM, judgeStories, mark, stuckUntil, trialOf } from "./judge-stories.ts";

/** The mark that a round records after these commands, each written as `ms worker command`. */
function markKeys(lines: readonly string[]): string {
  const keys = new LastingKeys();
  for (const line of lines) {
    const [ms, worker, ...words] = line.split(" ");
    keys.note({ serverMs: Number(ms), db: 0, worker: Number(worker), client: "", words }, 1, Number(ms) * 1e6);
  }
  return mark(89_000, "lasting-keys", { keys: keys.list(), temporary: [...keys.temporary] });
}

const killed = `${trialOf("worker-kill", "worker:1")};; 1000 1 is killed;; 89000 1 is last-command {"command":"GET a"}`;
const explain = (calm: string[], later: string[], harm = stuckUntil("never")) =>
  judgeStories([`${CALM};; ${markKeys(calm)}`, `${killed};; ${harm};; ${markKeys(later)}`]).findings[0];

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
])("stuck work names the key: %s", (words, calm, later) => {
  expect(explain(calm, later)).toMatchObject({
    class: "key without a TTL",
    message: expect.stringContaining(`Worker 1 was killed after GET a. The key k was left without a TTL: ${words}`),
  });
});

test.each([
  ["a total", ["1 1 INCR k"], ["990 1 INCR k", "5000 2 INCR k"]],
  ["a flag that nobody asks for", ["1 1 SET k 1", "2 1 DEL k"], ["990 1 SET k 1"]],
  ["the cache of a living worker", ["1 1 SET k 1", "2 1 DEL k"], ["990 2 SET k 1", "5000 2 GET k"]],
  ["a flag with a TTL", [], ["990 1 SET k 1 NX EX 600", "5000 2 SET k 1 NX EX 600"]],
])("%s is not blamed, and the death is still named", (_, calm, later) => {
  expect(explain(calm, later)).toMatchObject({
    class: "stuck data",
    message: expect.stringMatching(/Worker 1 was killed after GET a\.$/),
  });
});

test("a lost job names its own marker, and not that of another job", () => {
  const later = ["9 1 SETNX seen:6 1", "990 1 SETNX seen:7 1", "5000 2 SETNX seen:7 1", "5001 2 SETNX seen:6 1"];
  expect(explain([], later, "500 0 adds 7")?.message).toMatch(/The key seen:7 was left without a TTL.*refused\.$/);
});

test("a crash names the command before it", () => {
  const story = `${CALM};; 5 1 is crashed {"code":3};; 89000 1 is last-command {"command":"LPOP jobs"}`;
  expect(judgeStories([story]).statusReason).toContain("Worker 1 ended by itself (exit code 3) after LPOP jobs.");
});
