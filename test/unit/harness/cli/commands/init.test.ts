import { expect, test } from "vitest";
import { parse } from "yaml";
import { applicationCommand, filesFor } from "../../../../../harness/cli/commands/init.ts";
import { templates } from "../../../../../harness/cli/init/templates.ts";

test("harness init generates a valid GitHub workflow with one job, read-only permissions and a timeout", () => {
  const workflow = parse(templates.find(({ path }) => path.endsWith(".yml"))?.contents ?? "");
  expect(Object.keys(workflow.jobs)).toEqual(["harness"]);
  expect(workflow).toMatchObject({ permissions: { contents: "read" }, on: { push: { branches: ["main"] } } });
  expect(workflow.jobs.harness["timeout-minutes"]).toBeGreaterThan(0);
});

test("harness init suggests a test command for a BullMQ project that starts the workers with its npm script", () => {
  const command = applicationCommand({
    dependencies: { bullmq: "^5.0.0" },
    scripts: { "start:worker": "node dist/w.js" },
  });
  expect(command).toBe("npx harness app --bullmq QUEUE -- npm run start:worker");
  const workflow = filesFor(command).find(({ path }) => path.endsWith(".yml"))?.contents ?? "";
  expect(workflow).toContain(`# - run: ${command}`);
  expect(parse(workflow)).toEqual(parse(templates.find(({ path }) => path.endsWith(".yml"))?.contents ?? ""));
  expect(applicationCommand({ dependencies: { express: "^4.0.0" } })).toBeUndefined();
});
