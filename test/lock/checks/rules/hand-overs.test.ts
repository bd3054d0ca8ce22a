import { attempt, hold } from "../hand-written.ts";
import { has, row, rule } from "./rule.ts";

const hotKeys = { count: 1, holdMs: 10, retryAfterMs: 10 };
const state = (history, workers = 2) => {
  const found = row("progress", history, {
    plan: { workers, roundMs: 1_000, load: { kind: "max", inFlight: 1, hotKeys } },
  });
  return typeof found === "number" ? "held" : found;
};
const [first, refusal, second] = [hold(1, 10, 50), attempt(2, [20, 21]), hold(3, 60, 70)];

rule(
  "the progress property passes only if an acquire succeeded and, under contention, one succeeded after a refusal",
  ([history, workers]) => state(history, workers),
  [[[refusal]], "not tested: The lock was never granted."],
  [[[first, refusal]], has("No worker got the lock after")],
  [[[first, second]], has("No worker got the lock after")],
  [[[first, refusal, second]], "held"],
  [[[first], 1], "held"],
);

rule(
  "the progress property is reported as not tested if a free lock is refused ten times, over at least a tenth of the round, at its end",
  ([length, everyMs]) => {
    const last = Array.from({ length }, (_, at) =>
      attempt(4, [100 + at * everyMs, 101 + at * everyMs], { job: `late${at}` }),
    );
    return state([first, refusal, second, last]);
  },
  [[9, 20], "held"],
  [[10, 11], "held"],
  [[10, 12], has("acquire k1 failed although no worker held it")],
);
