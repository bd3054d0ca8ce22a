import { lockOptionTable } from "../../harness/commands/config/option-tables.ts";
import { makeLockRequest } from "../../harness/commands/lock/request.ts";
import { optionSourceFromFlags, resolveOptions } from "../../harness/core/config/option.ts";

/** Plans `harness lock` with these options, without running it. */
export async function planLockRun(options) {
  const flags = Object.fromEntries(Object.entries(options).map(([key, value]) => [key, [value].flat()]));
  const resolved = resolveOptions(lockOptionTable, [optionSourceFromFlags(flags)]);
  return await makeLockRequest(resolved, { cwd: process.cwd(), argv: [], file: undefined });
}
