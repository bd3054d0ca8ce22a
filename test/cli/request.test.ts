import { expect, test } from "vitest";
import { lockOptionTable } from "../../harness/commands/config/option-tables.ts";
import {
  optionSourceFromEnv,
  optionSourceFromFlags,
  resolveOptions,
  shellQuote,
} from "../../harness/core/config/option.ts";
import { replayCommand } from "../../harness/core/config/rerun-command.ts";

test("the rerun command includes non-default options and the seed", () => {
  const flags = optionSourceFromFlags({
    jobTime: ["constant(3s)"],
    lock: ["set-nx", "./my lock.ts"],
    preset: ["incident"],
    redis: ["redis://user:secret@host:6379/0"],
    allowFaultsOnExternal: ["true"],
    json: ["true"],
    out: ["elsewhere"],
  });
  const sources = [flags, optionSourceFromEnv(lockOptionTable, { HARNESS_WORKERS: "6" })];
  const again = replayCommand("lock", lockOptionTable, resolveOptions(lockOptionTable, sources), { seed: 7 });
  // The variable's name is normalized, because other tests in this process may already have used the default name.
  expect(again.replace(/\$\w+/, "$VARIABLE")).toBe(
    "npx harness lock --workers 6 --job-time 'constant(3s)' --lock set-nx --lock './my lock.ts' --preset incident " +
      '--allow-faults-on-external --redis "redis://user:$VARIABLE@host:6379/0" --seed 7',
  );
});

test("the rerun command shell-quotes only the arguments that need it", () => {
  expect(shellQuote("20/s")).toBe("20/s");
  expect(shellQuote("it's")).toBe("'it'\\''s'");
  expect(shellQuote("")).toBe("''");
});

test.each(["false", "0", "off"])("the rerun command includes --no-control if HARNESS_CONTROL was %s", (text) => {
  const options = resolveOptions(lockOptionTable, [optionSourceFromEnv(lockOptionTable, { HARNESS_CONTROL: text })]);
  expect(replayCommand("lock", lockOptionTable, options)).toBe("npx harness lock --no-control");
});
