// @module-tag gate

import { tmpdir } from "node:os";
import { expect, test } from "vitest";
import { type Command, defineCommand } from "../../harness/cli/command.ts";
import { resolveCommand } from "../../harness/cli/command-line.ts";
import { command } from "../../harness/cli/commands/converge.ts";
import { commandIndex } from "../../harness/cli/commands/index.ts";
import { parseArgv } from "../../harness/cli/parse-argv.ts";
import { flag, integerParser, listOption, option, stringParser } from "../../harness/core/config/option.ts";
import { UsageError } from "../../harness/core/errors.ts";

const warningsWith = async (environment: Record<string, string>) =>
  (await resolveCommand(command as Command, [], { environment, cwd: tmpdir() })).warnings;

test("an unknown HARNESS_ environment variable causes a warning that suggests the closest valid name", async () => {
  expect(await warningsWith({ HARNESS_SCHEDULE: "64", PATH: "/bin" })).toEqual([
    "Warning: the environment variable HARNESS_SCHEDULE is not recognized. Did you mean HARNESS_SCHEDULES?",
  ]);
});

test("a HARNESS_ environment variable causes no warning if any command reads it, or if it is blank", async () => {
  const environment = { HARNESS_SEED: "7", HARNESS_WORKERS: "4", HARNESS_JOIN_TOKEN: "x", HARNESS_BOGUS: " " };
  expect(await warningsWith(environment)).toEqual([]);
});

test.each([
  ["app", "scenario", "HARNESS_SCENARIO_FILE"],
  ["matrix", "scenario", "HARNESS_MATRIX_CASE"],
  ["app", "check", "HARNESS_CHECK_COMMAND"],
  ["lock", "check", "HARNESS_CHECK_FILE"],
])(
  "harness %s --%s reads the environment variable %s, and falls back to the one named after the flag",
  async (name, key, variable) => {
    const loaded = await commandIndex.find((entry) => entry.name === name).load();
    const read = async (environment) => {
      const argv = name === "app" ? ["--", "node"] : [];
      const { options, warnings } = await resolveCommand(loaded, argv, { environment, cwd: tmpdir() });
      return [...options.texts[key], options.origins[key].detail, ...warnings];
    };
    const shared = `HARNESS_${key.toUpperCase()}`;
    expect(await read({ [shared]: "old" })).toEqual(["old", shared]);
    expect(await read({ [shared]: "old", [variable]: "own" })).toEqual(["own", variable]);
  },
);

test("only the first three unknown HARNESS_ environment variables are named in warnings, and the rest are counted", async () => {
  const names = ["ACCOUNT_NR", "BUILD_NR", "ORG_NR", "PIPELINE_NR", "STAGE_NR"];
  const warnings = await warningsWith(Object.fromEntries(names.map((name) => [`HARNESS_${name}`, "1"])));
  expect(warnings).toHaveLength(4);
  expect(warnings.at(-1)).toBe("Warning: 2 more variables are not recognized.");
});

const group = "Test";
const tried = defineCommand({
  name: "try",
  positionals: [{ name: "WHAT", summary: "what to try", required: true, choices: ["locks", "faults"] }],
  options: {
    jobTime: option({ group, summary: "Time", type: stringParser("TIME") }),
    workers: option({ group, summary: "Workers", type: integerParser(), default: "4" }),
    lock: listOption({ group, summary: "Lock", type: stringParser("NAME") }),
    quiet: flag({ group, summary: "Quiet" }),
    color: flag({ group, summary: "Colour", default: "true" }),
  },
  examples: [],
  run: () => 0,
}) as unknown as Command;

test("parseArgv groups flag values by option key, and keeps every value of a repeated flag", () => {
  const argv = [
    "locks",
    "--job-time",
    "constant(3s)",
    "--lock=a",
    "--lock",
    "b",
    "--quiet",
    "--no-color",
    "--workers",
    "007",
  ];
  expect(parseArgv(tried, argv)).toEqual({
    flags: { jobTime: ["constant(3s)"], lock: ["a", "b"], quiet: ["true"], color: ["false"], workers: ["007"] },
    positionals: ["locks"],
  });
});

test("parseArgv keeps both values of a single-value flag that is given twice, so that validation can reject it", () => {
  expect(parseArgv(tried, ["locks", "--workers", "1", "--workers", "2"]).flags.workers).toEqual(["1", "2"]);
});

test.each([
  [["locks", "--wrokers", "4"], 'There is no option --wrokers for harness try. Did you mean "--workers"?'],
  [["locks", "--zzzzzz"], "There is no option --zzzzzz for harness try. `harness try --help-all` lists the options."],
  [["locks", "--jobTime", "3s"], 'Did you mean "--job-time"?'],
  [["locks", "-w", "4"], "There is no option -w for harness try."],
  [["locks", "--no-workers"], "There is no option --no-workers for harness try."],
  [["locks", "--workers-max", "4"], "There is no option --workers-max for harness try."],
  [["locks", "--lock-workers=4"], 'There is no option --lock-workers for harness try. Did you mean "--workers"?'],
  [["locks", "--workers.max", "4"], "There is no option --workers.max for harness try."],
  [["locks", "-workers", "4"], 'There is no option -workers for harness try. Did you mean "--workers"?'],
  [["locks", "--quiet=yes"], "--quiet takes no value."],
  [["locks", "--workers"], "--workers needs a value."],
  [["locks", "--workers", "--quiet"], "--workers needs a value."],
  [["locks", "more"], 'Unexpected argument "more": harness try takes WHAT.'],
  [["lokcs"], 'harness try does not know "lokcs". Did you mean "locks"?'],
  [[], "harness try needs WHAT: what to try, one of locks, faults."],
])("parseArgv rejects the arguments %j with a usage error", (argv, message) => {
  expect(() => parseArgv(tried, argv)).toThrow(message);
  expect(() => parseArgv(tried, argv)).toThrow(UsageError);
});

test("parseArgv treats a quoted string of options as one positional argument or flag value", () => {
  const argv = ["--job-time", "--lock set-nx --ttl 2s", "--lock=--a b"];
  expect(
    parseArgv({ ...tried, positionals: [{ name: "SIDE", summary: "a side" }] }, [...argv, "--lock set-nx"]),
  ).toEqual({
    flags: { jobTime: ["--lock set-nx --ttl 2s"], lock: ["--a b"] },
    positionals: ["--lock set-nx"],
  });
});

test.each(["price quoted: (\\d+)", "quoted:", "--workers 2 --quiet"])(
  "parseArgv passes the flag value %s through unchanged",
  (value) => {
    expect(parseArgv(tried, ["locks", "--lock", value]).flags).toEqual({ lock: [value] });
  },
);

test.each([
  ["converge", "threads"],
  ["agent", "threads"],
  ["explore", "cores"],
  ["app", "cores"],
])("harness %s accepts both --threads and --cores for its option %s", async (name, key) => {
  const command = { ...(await commandIndex.find((entry) => entry.name === name).load()), positionals: [] };
  for (const flag of ["--threads", "--cores"]) expect(parseArgv(command, [flag, "3"]).flags).toEqual({ [key]: ["3"] });
});
