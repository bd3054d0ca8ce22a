import { expect, test } from "vitest";
import { listHeldSteps } from "../../harness/search/held-steps.ts";

/** Each text is one burst of commands, and the worker waits between two bursts. */
function holds(bursts, event) {
  const counts = {};
  const commands = bursts.flatMap((burst, index) =>
    burst.split(" ").map((command) => {
      counts[command] = (counts[command] ?? 0) + 1;
      const at = { process: "worker-1", command, nth: counts[command] };
      return { at, kind: command, branch: command, traits: ["redis"], atMs: 1_000 * index };
    }),
  );
  return listHeldSteps(commands, [event]).map(({ name, at }) => `${name} ${at.command} ${at.nth}`);
}

test("to test a job that arrives at a bad moment, the search delays each of a worker's commands and its last reply, but not the connection handshake", () => {
  expect(holds(["INFO LLEN DEL"], "add-job")).toEqual([
    "delay-request LLEN 1",
    "delay-request DEL 1",
    "delay-reply DEL 1",
  ]);
});

test("the search delays the one poll that found a job, however many empty polls came before it", () => {
  const held = holds([...Array(100).fill("LPOP"), "LPOP SADD"], "start-worker");
  expect(held).toEqual(["delay-request LPOP 1", "delay-request SADD 1", "delay-request LPOP 101"]);
});
