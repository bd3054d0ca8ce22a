import { expect, test } from "vitest";
import { describeTimelineSteps } from "../../reports/defects/timeline-steps.ts";

const command = (text, more = {}) => ({ kind: "command", process: "a", atMs: 0, text, ...more });
const describe = (...timeline) => describeTimelineSteps(timeline).map(({ text }) => text);

test("a report's timeline shows a process's kill after the last command that the process sent", () => {
  const fault = "was killed before the reply came";
  const steps = describe(command("GET a", { fault }), command("DEL b"), command("GET c", { process: "b" }));
  expect(steps).toEqual(["GET a", "DEL b", fault, "GET c"]);
});

test("a report's timeline shows a Redis transaction as one step, unless another process's command comes in between", () => {
  const [queued, exec] = [command("INCR a", { reply: "QUEUED" }), command("EXEC", { reply: "[1]" })];
  expect(describe(queued, exec)).toEqual(["INCR a; EXEC → [1]"]);
  expect(describe(queued, command("GET a", { process: "b" }), exec)).toHaveLength(3);
});
