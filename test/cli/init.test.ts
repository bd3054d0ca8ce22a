import { expect, test } from "vitest";
import { parse } from "yaml";
import { filesFor } from "../../harness/cli/commands/init.ts";
import { templates } from "../../harness/commands/templates/templates.ts";

test("harness init generates a valid GitHub workflow with one job, read-only permissions and a timeout", () => {
  const workflow = parse(templates.find(({ path }) => path.endsWith(".yml"))?.contents ?? "");
  expect(Object.keys(workflow.jobs)).toEqual(["harness"]);
  expect(workflow).toMatchObject({ permissions: { contents: "read" }, on: { push: { branches: ["main"] } } });
  expect(workflow.jobs.harness["timeout-minutes"]).toBeGreaterThan(0);
});

test("the workflow of harness init has the worker's command as a comment", () => {
  const command = "npx harness app --bullmq '$&' -- npm run start:worker";
  const workflow = filesFor(command).find(({ path }) => path.endsWith(".yml"))?.contents ?? "";
  expect(workflow).toContain(`# - run: ${command}`);
  expect(parse(workflow)).toEqual(parse(templates.find(({ path }) => path.endsWith(".yml"))?.contents ?? ""));
});
