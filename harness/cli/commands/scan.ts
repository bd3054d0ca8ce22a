import { statSync } from "node:fs";
import { resolve } from "node:path";
import { scanInSandbox } from "../../commands/scan/sandboxed.ts";
import { flag } from "../../core/config/option.ts";
import { invalidOptionsError } from "../../core/errors.ts";
import { tryOr } from "../../core/try-or.ts";
import { defineCommand } from "../command.ts";

export const command = defineCommand({
  name: "scan",
  note: "The scan writes nothing, and starts none of your scripts. A lock module is loaded only in the sandbox.",
  positionals: [{ name: "DIR", summary: "The project's folder. Default: this folder" }],
  options: { all: flag({ group: "Output", summary: "List everything, not only the first three of each kind" }) },
  examples: [
    { command: "scan", does: "finds locks, workers, API tests and sync code" },
    { command: "scan . --all", does: "also lists the less likely candidates" },
  ],
  async run({ options: { values }, positionals: [named = "."] }, io) {
    const folder = resolve(io.cwd, named);
    if (!tryOr(() => statSync(folder).isDirectory(), false))
      throw invalidOptionsError(`${named} is not a folder. Name your project's folder, or run harness scan in it.`);
    io.stdout((await scanInSandbox({ folder, showsAll: values.all }, io)).text);
    return 0;
  },
});
