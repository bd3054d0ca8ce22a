import { expect, test } from "vitest";
import { shellCommand } from "../../../harness/core/config/option.ts";
import { describeSecretVariables } from "../../../reports/summary/secrets.ts";
import { reported } from "../../fixtures/results/context.ts";
import { lockResult } from "../../fixtures/results/lock-result.ts";

test("a command whose secrets became variables names each variable once", () => {
  const command = shellCommand(["--env", "A={secret:API_KEY}", "it's", "{secret:TOKEN}x {secret:API_KEY}"]);
  expect(describeSecretVariables(command)).toMatch(/^Set API_KEY and TOKEN before you rerun\./);
});

test("a dollar sign that the shell does not expand needs no variable", () => {
  expect(describeSecretVariables(shellCommand(["--start", 'curl "$APP_URL"']))).toBeUndefined();
  expect(describeSecretVariables(shellCommand(["$PRICE {secret:KEY}"]))).toMatch(/^Set KEY before/);
});

test.for(["terminal", "markdown", "html"])("the %s report says which variable its rerun command needs", (reporter) => {
  const replay = 'npx harness lock --redis "redis://:$PASSWORD@localhost"';
  expect(reported(reporter, { ...lockResult(), replay })).toContain("Set PASSWORD before you rerun.");
  expect(reported(reporter, lockResult())).not.toContain("before you rerun");
});
