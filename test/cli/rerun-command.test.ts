// @module-tag gate

// Generates options as flags, environment variables and a configuration file.
// Each printed rerun command is then read back through a shell and the real parser.
import { execFileSync } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { resolveCommand } from "../../harness/cli/command-line.ts";
import { commandIndex } from "../../harness/cli/commands/index.ts";
import { makeConvergeRequest } from "../../harness/commands/converge/request.ts";
import { makeExploreRequest } from "../../harness/commands/explore/explore.ts";
import { makeLockRequest } from "../../harness/commands/lock/request.ts";
import { makeMatrixRequest } from "../../harness/commands/matrix/matrix.ts";
import { applyPlanDefaults } from "../../harness/converge/plan.ts";
import { formatRerunOfPlan } from "../../harness/converge/threads/failures.ts";
import { flagName, optionEnvVariableName } from "../../harness/core/config/option.ts";
import { OUTPUT_OPTION_KEYS, replayCommand } from "../../harness/core/config/rerun-command.ts";
import { folderForTest } from "../support/run-harness.ts";

const loadCommand = (name) => commandIndex.find((entry) => entry.name === name).load();
const splitByShell = (line) =>
  execFileSync("sh", ["-c", `printf '%s\\0' ${line}`], { encoding: "utf8" })
    .split("\0")
    .slice(3, -1);
const toFlag = (key, value) =>
  typeof value === "boolean" ? `--${value ? "" : "no-"}${flagName(key)}` : `--${flagName(key)}=${value}`;

function drawOptions(choices, numRuns) {
  const fields = Object.entries(choices).map(([key, values]) => [key, fc.constantFrom(...values)]);
  const some = fc.subarray(fields).chain((chosen) => fc.record(Object.fromEntries(chosen)));
  return fc.sample(fc.record({ flags: some, variables: some, inFile: some }), { seed: 1, numRuns, unbiased: true });
}

/**
 * For each generated set of options, yields its request and a function that builds the request for a printed command.
 */
async function* drawRequests(name, makeRequest, choices, cwd = folderForTest()) {
  const command = await loadCommand(name);
  const request = async (argv, environment = {}) => {
    const { options, file } = await resolveCommand(command, argv, { environment, cwd });
    return await makeRequest(options, { cwd, argv, file });
  };
  mkdirSync(join(cwd, "ci"), { recursive: true });
  for (const [index, { flags, variables, inFile }] of (await drawOptions(choices, 15)).entries()) {
    writeFileSync(join(cwd, `ci/${index}.json`), JSON.stringify({ [name]: inFile }));
    const argv = [`--config=ci/${index}.json`, ...Object.entries(flags).map(([key, value]) => toFlag(key, value))];
    const environment = Object.entries(variables).map(([key, value]) => [optionEnvVariableName(key), String(value)]);
    yield [await request(argv, Object.fromEntries(environment)), (line) => request(splitByShell(line))];
  }
}

test("the rerun commands that harness converge prints reproduce the run's plan and a finding's schedule", async () => {
  const cwd = folderForTest();
  const source = `export * from ${JSON.stringify(resolve("test/fixtures/converge/register.mjs"))};`;
  mkdirSync(join(cwd, "ci"));
  for (const folder of [".", "ci"]) writeFileSync(join(cwd, folder, "my app.mjs"), source);
  const choices = {
    crdt: ["or-set,pn-counter", "./my app.mjs", "./my app.mjs(mode=x)"],
    regions: ["4", "eu-west-1,eu-central-1"],
    ops: ["60", "20"],
    oracles: ["all", "tiers"],
    copies: [true, false],
    overlap: [true, false],
    stepDeadline: ["1s"],
    schedules: ["50"],
    time: ["3s"],
  };
  const scheduleOf = ({ schedules, timeMs, crdts, ...plan }) => ({ ...plan, crdt: { ...crdts.at(-1), argument: "" } });
  for await (const [{ plan, replay, rerunOf }, read] of drawRequests("converge", makeConvergeRequest, choices, cwd)) {
    expect((await read(replay)).plan, replay).toEqual(plan);
    const ref = plan.crdts.at(-1);
    const ofPlan = ref.path.startsWith(join(cwd, "ci")) ? [] : [formatRerunOfPlan(ref, applyPlanDefaults(plan), 7)];
    for (const line of [rerunOf(ref, 7), ...ofPlan])
      expect(scheduleOf((await read(line)).plan), line).toEqual(scheduleOf({ ...plan, index: 7 }));
  }
});

const lock = ["set-nx", "broken-release-without-owner"];

test.each([
  [
    "lock",
    makeLockRequest,
    { lock, workers: ["2", "6"], rate: ["20/s"], jobTime: ["constant(30ms)"], control: [true, false] },
  ],
  ["matrix", makeMatrixRequest, { lock, repeat: ["1", "3"] }],
  ["explore", makeExploreRequest, { lock, schedules: ["9"], skipFaults: ["worker-clock"] }],
])("the rerun command that harness %s prints reproduces the same plan", async (name, makeRequest, choices) => {
  const planOf = ({ plan, subject, seed, budget, skipFaults }) =>
    JSON.stringify(plan ?? { subject, seed, budget, skipFaults });
  for await (const [request, read] of drawRequests(name, makeRequest, choices))
    expect(planOf(await read(request.replay)), request.replay).toBe(planOf(request));
});

function listValidTexts(option) {
  const texts = [...(option.choices ?? []), "3", "2s", "1/2", `it's "$a" b`, "-5s"];
  return texts.filter((text) => {
    try {
      return option.read([text]) !== undefined;
    } catch {
      return false;
    }
  });
}

test.each(["lock", "converge", "compare", "explore", "matrix", "app", "bench"])(
  "the rerun command that harness %s prints reproduces the same option values",
  async (name) => {
    const command = await loadCommand(name);
    const context = { environment: {}, cwd: folderForTest() };
    const choices = Object.entries(command.options)
      .filter(([key]) => !OUTPUT_OPTION_KEYS.has(key) && key !== "config")
      .map(([key, option]) => [key, option.boolean ? [true, false] : listValidTexts(option)])
      .filter(([, values]) => values.length > 0);
    const program = name === "app" ? ["--", "node"] : [];
    for (const { flags } of await drawOptions(Object.fromEntries(choices), 15)) {
      const argv = Object.entries(flags).map(([key, value]) => toFlag(key, value));
      const { options } = await resolveCommand(command, [...argv, ...program], context);
      const line = replayCommand(name, command.options, options);
      const again = await resolveCommand(command, [...splitByShell(line), ...program], context);
      expect(again.options.values, line).toEqual(options.values);
    }
  },
);
