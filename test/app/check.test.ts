import { expect, test } from "vitest";
import { validateAppOptions } from "../../harness/commands/app/check.ts";
import { appOptionTable } from "../../harness/commands/config/option-tables.ts";
import { optionSourceFromFlags, resolveOptions } from "../../harness/core/config/option.ts";

test("harness app --virtual rejects a program that does not run on Node", async () => {
  const options = resolveOptions(appOptionTable, [
    optionSourceFromFlags({ virtual: ["true"], effect: ["sent (\\S+)"] }),
  ]);
  const check = async () =>
    await validateAppOptions(options, ["python3", "worker.py"], { cwd: process.cwd(), argv: [] });
  await expect(check()).rejects.toMatchObject({ exitCode: 64, message: expect.stringMatching(/node/i) });
});
