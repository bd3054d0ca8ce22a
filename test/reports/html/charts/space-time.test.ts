import { expect, test } from "vitest";
import { drawSpaceTime } from "../../../../reports/html/charts/space-time.ts";
import { failedConvergeResult } from "../../../fixtures/results/converge-result.ts";

const [failure] = failedConvergeResult().crdts.flatMap(({ failures }) => failures);
const padding = `"note":"${"x".repeat(400)}"`;

test.each([
  ["its stored summary", { content: `{${padding},"price":120}`, brief: "{price: 120, …}" }],
  ["the text around the changed field", { content: `{${padding},"price":120,${padding}}` }],
])("a long message in a counterexample's steps is shown as %s", (_, message) => {
  const steps = failure.steps.map((step) =>
    /sets price of mug to 120/.test(step.text) ? { ...step, ...message } : step,
  );
  const shown = /<code class="quiet">(.*?)<\/code>/.exec(
    drawSpaceTime({ ...failure, steps }, ["fra", "iad", "cai"]).text,
  )[1];
  expect(shown).toMatch(/price.{1,8}120/);
  expect(shown.length).toBeLessThan(300);
});
