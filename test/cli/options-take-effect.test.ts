// @module-tag gate
// @module-tag build

// Every option that a user types takes effect, or is refused.
import { resolve } from "node:path";
import { describe, expect, test } from "vitest";
import { commandIndex } from "../../harness/cli/commands/index.ts";
import { parseArgv } from "../../harness/cli/parse-argv.ts";
import { prepareAppRun } from "../../harness/commands/app/prepare.ts";
import {
  compareOptionTable,
  makeCompareRequest,
  makeInterleavedCompareRequest,
} from "../../harness/commands/compare/request.ts";
import { appOptionTable, convergeOptionTable, lockOptionTable } from "../../harness/commands/config/option-tables.ts";
import { makeConvergeRequest } from "../../harness/commands/converge/request.ts";
import { exploreOptionTable, makeExploreRequest } from "../../harness/commands/explore/explore.ts";
import { makeLockRequest } from "../../harness/commands/lock/request.ts";
import { makeMatrixRequest, matrixOptionTable } from "../../harness/commands/matrix/matrix.ts";
import { flagName, optionSourceFromFlags, resolveOptions } from "../../harness/core/config/option.ts";
import { UsageError } from "../../harness/core/errors.ts";
import { listOptionSamples } from "../support/option-samples.ts";

test.each(commandIndex)("harness $name refuses each option with a suffix", async ({ load }) => {
  const command = await load();
  for (const key of [...Object.keys(command.options), "help"])
    for (const flag of [`--${flagName(key)}x`, `--${flagName(key)}-x`])
      expect(() => parseArgv(command, [flag, "1"])).toThrow(`There is no option ${flag} `);
});

const contextIn = (cwd) => ({ cwd: resolve(cwd), argv: [], file: undefined });
const inProject = (make) => (options) => make(options, contextIn("."));
const prepareApp = async (options) =>
  (await prepareAppRun(options, ["node", "worker.mjs"], contextIn("test/fixtures/app/virtual"))).request;
const JOBS = { start: "node enqueue.mjs {id}", effect: "sent (\\S+)" };
const ACTIONS = { scenario: "../../../../examples/checkout/checkout.scenario.mjs" };
const sides = ["--lock set-nx", "--lock set-nx-fenced"];

/**
 * For each kind of run: its command, its options, the options that select it, and the function that makes its request.
 */
const RUNS = [
  ["lock", lockOptionTable, {}, inProject(makeLockRequest)],
  ["converge", convergeOptionTable, { crdt: "pn-counter", schedules: "30" }, inProject(makeConvergeRequest)],
  ["matrix", matrixOptionTable, { lock: "set-nx", scenario: "contention" }, inProject(makeMatrixRequest)],
  ["explore", exploreOptionTable, {}, inProject(makeExploreRequest)],
  ["compare", compareOptionTable, { seed: "" }, (options) => makeCompareRequest(options, ["a", "b"], contextIn("."))],
  [
    "compare",
    compareOptionTable,
    { run: "true" },
    (options) => makeInterleavedCompareRequest(options, sides, contextIn(".")),
  ],
  ["app", appOptionTable, JOBS, prepareApp],
  ["app", appOptionTable, { ...JOBS, virtual: "true" }, prepareApp],
  ["app", appOptionTable, ACTIONS, prepareApp],
  ["app", appOptionTable, { ...ACTIONS, virtual: "true" }, prepareApp],
] as const;

/** These fields of a request only echo the command line. */
const ECHOES = new Set(["config", "replay", "given", "commandLine", "warmCommand", "rerun"]);

describe.each(RUNS.map(([name, table, usual, make]) => ({ name, table, usual, make, with: Object.keys(usual) })))(
  "harness $name with $with",
  ({ name, table, usual, make }) => {
    const optionsOf = (sample) => {
      const entries = Object.entries({ seed: "1", ...usual, ...sample }).filter(([, value]) => value !== "");
      const texts = Object.fromEntries(entries.map(([key, value]) => [key, [value]]));
      return resolveOptions(table, [optionSourceFromFlags(texts)]);
    };
    /** The request as text, or undefined if the options are refused. */
    async function plan(sample) {
      try {
        return JSON.stringify(await make(optionsOf(sample)), (key, value) => (ECHOES.has(key) ? undefined : value));
      } catch (error) {
        if (error instanceof UsageError) return undefined;
        throw error;
      }
    }

    test("each option changes the plan, or is refused", { timeout: 240_000 }, async () => {
      const usualPlan = await plan({});
      expect(usualPlan).toBeDefined();
      expect(await plan({})).toBe(usualPlan);
      const changes = new Map<string, boolean>();
      for (const sample of listOptionSamples(name, table)) {
        const key = Object.keys(sample).at(-1);
        if (changes.get(key) || key in usual) continue;
        // An option needs one sample that changes something, because the others may be its default.
        const changed = await plan(sample);
        const without = Object.keys(sample).length === 1 ? usualPlan : await plan({ ...sample, [key]: "" });
        changes.set(key, changed === undefined || changed !== without);
      }
      expect([...changes].flatMap(([key, hasEffect]) => (hasEffect ? [] : key))).toEqual([]);
    });
  },
);

test.each([
  ["set-nx", "set-nx has no extend method"],
  ["set-nx-renewing", "set-nx-renewing renews itself"],
])("--renew-every is refused for %s", async (lock, reason) => {
  const options = resolveOptions(lockOptionTable, [optionSourceFromFlags({ lock: [lock], renewEvery: ["2s"] })]);
  await expect(makeLockRequest(options, contextIn("."))).rejects.toThrow(reason);
});
