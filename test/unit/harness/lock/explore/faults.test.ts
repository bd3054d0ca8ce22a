import { expect, test } from "vitest";
import { randomStream } from "../../../../../harness/core/random-stream.ts";
import { drawFault, errorReply } from "../../../../../harness/lock/explore/faults.ts";

test("a step names no command that the lock never sent", () => {
  const random = randomStream(1, "faults");
  const toDraw = { workers: 1, kinds: [errorReply], commands: ["SET", "EVAL"] };
  const steps = Array.from({ length: 50 }, () => drawFault(random, toDraw).told).join(" ");
  expect(new Set(steps.match(/[A-Z]{3,}/g))).toEqual(new Set(toDraw.commands));
});
