// @module-tag gate
// @module-tag build

// The evaluation of constants ends on any input, and never takes an option that it cannot read for an absent one.
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { Constants } from "../../../harness/commands/scan/constants.ts";
import { findProducerOptions } from "../../../harness/commands/scan/producer-options.ts";
import { formatScan, scanProject } from "../../../harness/commands/scan/scan.ts";
import { folderForTest } from "../../support/run-harness.ts";
import { project } from "../../support/simulations/project.ts";

const name = fc.constantFrom("a", "b", "f", "g", "x");
const { expression } = fc.letrec<{ expression: string }>((tie) => {
  const pair = (write: (left: string, right: string) => string) =>
    fc.tuple(tie("expression"), tie("expression")).map(([left, right]) => `(${write(left, right)})`);
  return {
    expression: fc.oneof(
      { maxDepth: 4 },
      fc.oneof(name, fc.constantFrom('"text"', "7", 'require("./constants.js")', 'import("x")', "this.a")),
      pair((left, right) => `${left} + ${right}`),
      pair((left, right) => `${left} ?? ${right}`),
      pair((left, right) => `[${left}, ${right}]`),
      pair((left, right) => `{ a: ${left}, ...${right} }`),
      pair((left, right) => `${left}[${right}]`),
      pair((left, right) => `${left}(${right})`),
      pair((left, right) => `(x = ${left}) => ${right}`),
    ),
  };
});

function evaluateAll(source: string): unknown[] {
  const file = join(folderForTest(), "constants.js");
  writeFileSync(file, source);
  const constants = new Constants();
  const values = constants
    .parse(file)
    .nodes.flatMap(([{ type, right }]) => (type === "AssignmentExpression" ? right : []));
  return values.map((node) => constants.evaluate(node, { file }));
}

test("every assignment of a random program gets a value or none", () => {
  const program = fc.array(fc.tuple(name, expression), { minLength: 1, maxLength: 25 });
  const ends = fc.property(program, (assignments) => {
    expect(evaluateAll(assignments.map(([left, right]) => `${left} = ${right};`).join("\n"))).toHaveLength(
      assignments.length,
    );
  });
  fc.assert(ends, { seed: 1, numRuns: 100 });
});

test.each([
  ["a long chain of reassignments", `query = db.from("users"); ${"query = query.where(1);".repeat(60)}`],
  ["a string that doubles 40 times", `twice = (x) => x + x; big = ${"twice(".repeat(40)}"ab"${")".repeat(40)};`],
  ["an array that doubles 40 times", `twice = (x) => [x, x]; big = ${"twice(".repeat(40)}1${")".repeat(40)}[0];`],
])("%s has no large value", (_, source) => {
  expect(JSON.stringify(evaluateAll(source).slice(1)).length).toBeLessThan(50_000);
});

const makeProducer = (call: string) =>
  project({
    "package.json": '{ "dependencies": { "bullmq": "*" } }',
    "worker.js": 'import { Worker } from "bullmq"; new Worker("mail", send);',
    "api.js": `import { Queue } from "bullmq"; const queue = new Queue("mail"); ${call}`,
  });

test.each([
  'queue.add("mail", {}, { attempts: 5, backoff: chooseBackoff() })',
  'queue.add("mail", {}, { attempts: 5, backoff: { type: "fixed", ...settings } })',
  'queue.add("mail", {}, loadOptions() ?? {})',
  'queue.add("mail", ...rest)',
  'const options = { attempts: 5 }; options.backoff = 1000; queue.add("mail", {}, options)',
  'export const add = (options = {}) => queue.add("mail", {}, options); add(request.body)',
])("the retries of %s are unknown", async (call) => {
  const cwd = makeProducer(call);
  expect(findProducerOptions(cwd, "mail", undefined)).toBeUndefined();
  expect(formatScan(await scanProject(cwd), cwd)).toMatch(/--bullmq mail -- .*could not be read/s);
});

test.each([
  'queue.add("mail", {}, { attempts: Number(process.env.ATTEMPTS) || 5 })',
  'const add = (options = { attempts: 5 }) => queue.add("mail", {}, options); add()',
  'const add = (options) => queue.add("mail", {}, { attempts: options?.attempts ?? 5 }); add({})',
])("the default in %s is known", (call) => {
  expect(findProducerOptions(makeProducer(call), "mail", undefined)?.jobOptions).toEqual({ attempts: 5 });
});
