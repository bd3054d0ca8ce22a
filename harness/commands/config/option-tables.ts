// The options of the commands that run the user's code. They are apart from the commands' code, which neither the help
// nor the process outside a sandbox needs to load.
import { convergeOptions } from "../../converge/options.ts";
import { appOptions } from "../../jobs/options.ts";
import { virtualOptions } from "../../jobs/virtual/options.ts";
import { lockOptions } from "../../lock/options.ts";
import { sandboxOptions } from "../../sandbox/options.ts";
import { commonOptions, knownFindingsOptions } from "./common-options.ts";

export const lockOptionTable = {
  ...lockOptions,
  ...sandboxOptions,
  ...knownFindingsOptions,
  ...commonOptions,
} as const;

export const appOptionTable = {
  ...appOptions,
  ...virtualOptions,
  ...sandboxOptions,
  ...knownFindingsOptions,
  ...commonOptions,
} as const;

export const convergeOptionTable = {
  ...convergeOptions,
  ...sandboxOptions,
  ...knownFindingsOptions,
  ...commonOptions,
} as const;
