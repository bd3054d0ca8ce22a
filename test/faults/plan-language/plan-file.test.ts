import { expect, test } from "vitest";
import { UsageError } from "../../../harness/core/errors.ts";
import { randomStream } from "../../../harness/core/random-stream.ts";
import { expandFaults, readFaultPlan, resolveEntries } from "../../../harness/faults/plan-language/fault-plan.ts";
import { parseStructured } from "../../../harness/faults/plan-language/plan-file.ts";
import { descriptions } from "./descriptions.ts";

const context = {
  faults: descriptions,
  topology: "single" as const,
  counts: { nodes: 3, workers: 4 },
  roundMs: 20_000,
  rounds: 1,
};
const stream = (entry: number) => randomStream(1, entry);
const inFile = (text: string) =>
  expandFaults(resolveEntries(parseStructured({ name: "plan.yaml", text }), context), context, stream);
const inText = (text: string) => expandFaults(readFaultPlan({ name: "x", text }, context), context, stream);

const meant = inText(
  'jitter(base=0.2ms, p99=1.5ms), redis-pause(every=6s, for=2s, target=node:1+node:2), worker-kill(on=command(SET, "lock:*"), nth=3)',
);

test.each([
  [
    "a list of maps under faults",
    `faults:
  - { name: jitter, base: 0.2ms, p99: 1.5ms }
  - name: redis-pause
    every: 6s
    for: 2s
    target: [node:1, "node:2"]
  - name: worker-kill
    on: command(SET, "lock:*")
    nth: 3
`,
  ],
  [
    "a list of texts and maps at the top",
    `- jitter(base=0.2ms, p99=1.5ms), redis-pause(every=6s, for=2s, target=node:1+node:2)
- name: worker-kill
  on: 'command(SET, "lock:*")'
  nth: 3
`,
  ],
  [
    "one text",
    `faults: |
  jitter(base=0.2ms, p99=1.5ms)   # always
  redis-pause(every=6s, for=2s, target=node:1+node:2)
  worker-kill(on=command(SET, "lock:*"), nth=3)
`,
  ],
  [
    "JSON",
    JSON.stringify([
      { name: "jitter", base: "0.2ms", p99: "1.5ms" },
      { name: "redis-pause", every: "6s", for: "2s", target: ["node:1", "node:2"] },
      { name: "worker-kill", on: 'command(SET, "lock:*")', nth: 3 },
    ]),
  ],
])("a fault plan file written as %s is equivalent to the --faults text", (_, text) => {
  expect(inFile(text)).toEqual(meant);
});

test("a fault plan file with an empty list has no faults", () => {
  expect(inFile("faults: []")).toEqual([]);
});

test.each([
  [
    "faults:\n  - name: redis-puase\n    for: 2s\n",
    'plan.yaml:2:11: there is no fault "redis-puase". Did you mean "redis-pause"?',
  ],
  ["faults:\n  - name: redis-pause\n    for: 2\n", 'plan.yaml:3:10: "2" has no unit'],
  ["faults:\n  - name: redis-pause\n    fro: 2s\n", 'plan.yaml:3:5: redis-pause has no parameter "fro"'],
  ["faults:\n  - for: 2s\n  - worker-kill\n", "plan.yaml:2:5: this fault has no name."],
  ["faults:\n  - worker-kill(at=1)\n  - worker-kill\n", 'plan.yaml:2:20: "1" has no unit'],
  ["faults:\n  - [a, b]\n", "expected a fault: a string"],
  ["faults:\n  - name: redis-pause\n    for:\n", "for has no value"],
  ["plan:\n  - x\n", "expected a list of faults, or a map whose `faults` key has that list"],
  ["faults:\n  - name: worker-kill\nat: 2s\n", 'plan.yaml:3:1: "at" belongs to no fault'],
  ["faults:\n  - name: worker-kill\n    fault: redis-kill\n", "this fault is already named worker-kill"],
  ["faults: [\n", "plan.yaml:2:1: it is neither YAML nor JSON"],
  ["42", "expected a list of faults"],
])("the invalid fault plan file %j is rejected with an explanation", (text, message) => {
  expect(() => inFile(text)).toThrow(message);
  expect(() => inFile(text)).toThrow(UsageError);
});
