import { expect, test } from "vitest";
import { checkApp } from "../../../../../harness/commands/app/check.ts";
import { appTable } from "../../../../../harness/commands/app/request.ts";
import { fromFlags, resolveOptions } from "../../../../../harness/core/config/option.ts";

test("virtual time refuses a program that does not run on Node", async () => {
  const options = resolveOptions(appTable, [fromFlags({ virtual: ["true"], effect: ["sent (\\S+)"] })]);
  const check = async () => await checkApp(options, ["python3", "worker.py"], { cwd: process.cwd(), argv: [] });
  await expect(check()).rejects.toMatchObject({ exitCode: 64, message: expect.stringMatching(/node/i) });
});
