import { expect, test } from "vitest";
import { commandIndex } from "../../harness/cli/commands/index.ts";
import { flagName } from "../../harness/core/config/option.ts";
import { appOptions } from "../../harness/jobs/options.ts";
import { MODES } from "../fixtures/hopeless/modes.ts";

const WITHOUT_VERDICT = "agent worker proxy lab bench accept report export list schema doctor scan init completion";
const NO_MODES = {
  output: "json quiet color printConfig dryRun showOutput write inspect break",
  "what the program may reach": "sandbox",
  "shipped subjects only": "zoo selfTest",
  "more or fewer faults and rules":
    "renews copies overlap symmetry bail allowFaultsOnExternal allowSaturation real strict allowInconclusive force gateUnpaired calibrate",
  "the shape of the work": "jobName queuePrefix jobOptions header data jobs rate",
};

const commands = Object.values(MODES).flatMap((modes) => modes.map((mode) => `${mode.split("; ").at(-1)} `));
const judging = commandIndex.filter(({ name }) => !WITHOUT_VERDICT.split(" ").includes(name));

test.each(judging)(
  "every boolean flag and workload option of harness $name has a test in which a faulty program must not pass",
  async ({ name, load }) => {
    const own = commands.filter((line) => line.startsWith(`${name} `));
    expect(own).not.toEqual([]);
    expect(own.join()).not.toContain("undefined");
    const withoutRow = Object.entries((await load()).options)
      .filter(([, { boolean, group }]) => boolean || (name === "app" && group === appOptions.start.group))
      .map(([key]) => key)
      .filter((key) => !Object.values(NO_MODES).join(" ").split(" ").includes(key))
      .filter((key) => !own.some((line) => new RegExp(` --(no-)?${flagName(key)} `).test(line)));
    expect(withoutRow, "Add a row to test/fixtures/hopeless/modes.ts").toEqual([]);
  },
);
