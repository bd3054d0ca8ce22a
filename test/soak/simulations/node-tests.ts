// Runs Node's own net, http, timers and module tests as simulated processes, to measure how faithfully virtual time
// imitates Node.
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { getDefaultAutoSelectFamilyAttemptTimeout } from "node:net";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { execa } from "execa";
import { messageOf } from "../../../harness/core/errors.ts";
import { startSupervisor } from "../../../harness/core/supervisor/parent.ts";
import { type SimulationProcess, startSimulationProcess } from "../../../harness/simulation/explore/virtual-process.ts";
import { RESULTS } from "./explore.ts";

const GOAL = 0.9;
const SUBJECT = /^test-(net|http|timers|module)(-.*)?\.js$/;

/** Maps each reason for skipping a test to a pattern that matches the test's source. */
const NOT_CHOSEN: Readonly<Record<string, RegExp>> = {
  "look into Node, or need a flag": /\/\/ Flags:|['"]internal\/|process\.binding|internalBinding|\._handle\b/,
  "use what a simulation refuses":
    /require\(['"](node:)?(child_process|cluster|worker_threads|dgram|tls|https|http2)['"]\)/,
};

/**
 * Matches a test that modifies a Node module. All schedules in a process share those modules, so the next test gets a
 * new process.
 */
const CHANGES_NODE =
  /\.prototype\b|\b(net|http|Module|EventEmitter|events|fs|Date|global|process|console|require)\.[\w.]+ = |setDefault|domain|PerformanceObserver|createHook|diagnostics_channel|freeze|delete global/;

/** The file that holds the path of the next test for the simulation to run. */
const NEXT = resolve(RESULTS, "next-node-test.txt");

const SIMULATION = `import { readFileSync } from "node:fs";
import { setDefaultAutoSelectFamilyAttemptTimeout } from "node:net";
import { defineSimulation } from "holdfast";
export default defineSimulation(async (sim) => {
  // Reset the connection timeout: each Node test multiplies it by ten, and all schedules in a process share it.
  setDefaultAutoSelectFamilyAttemptTimeout(${getDefaultAutoSelectFamilyAttemptTimeout()});
  const env = { NODE_TEST_KNOWN_GLOBALS: "0" };
  sim.spawn(readFileSync(${JSON.stringify(NEXT)}, "utf8"), { name: "test", restart: false, env });
  for (let second = 0; second < 200 && sim.exits.length === 0; second++) await sim.sleep("1s");
  if (sim.exits.length === 0) throw new Error("It does not end.");
});`;

/** Fetches the test suite of the running Node version. */
async function fetchTests(): Promise<string> {
  const folder = resolve(RESULTS, `node-${process.version}`);
  if (existsSync(join(folder, "test/parallel"))) return folder;
  // An interrupted fetch may have left the folder behind, and git refuses to clone into a non-empty folder.
  rmSync(folder, { recursive: true, force: true });
  const options = ["--depth=1", "--filter=blob:none", "--sparse", `--branch=${process.version}`];
  await execa("git", ["clone", ...options, "https://github.com/nodejs/node", folder]);
  await execa("git", ["sparse-checkout", "set", "test/common", "test/fixtures", "test/parallel"], { cwd: folder });
  return folder;
}

function chooseTests(folder: string, only: readonly string[]): string[] {
  let files = readdirSync(folder)
    .filter((name) => SUBJECT.test(name) && (only.length === 0 || only.some((word) => name.includes(word))))
    .map((name) => join(folder, name));
  for (const [why, pattern] of Object.entries(NOT_CHOSEN)) {
    const before = files.length;
    files = files.filter((file) => !pattern.test(readFileSync(file, "utf8")));
    console.log(`${before - files.length} tests are left out, because they ${why}.`);
  }
  return files;
}

/** Runs one test, and returns why it failed, or undefined if it passed. */
async function findFailure(simulating: SimulationProcess, test: string): Promise<string | undefined> {
  writeFileSync(NEXT, test);
  const { violation, gap } = await simulating.run({ schedule: { seed: 1, faults: [] }, mostCpuMs: 10_000 });
  return gap ?? (violation && `${violation.message} ${violation.place?.replace(/.*\//, "") ?? ""}`);
}

/** `--from` is the path of a Node checkout. Positional arguments select the tests whose names contain them. */
export async function soakNodeTests(args: string[]): Promise<number> {
  const { values, positionals: only } = parseArgs({
    args,
    allowPositionals: true,
    options: { from: { type: "string" } },
  });
  const tests = resolve(values.from ?? (await fetchTests()), "test");
  const files = chooseTests(join(tests, "parallel"), only);
  // The tests change to this folder when they clean up.
  process.chdir(tests);
  mkdirSync(RESULTS, { recursive: true });
  const file = resolve(RESULTS, "node-tests.sim.mjs");
  writeFileSync(file, SIMULATION);
  const supervisor = await startSupervisor({ runId: `node-tests-${process.pid}` });
  const owner = { supervisor, signal: new AbortController().signal };
  let simulating: SimulationProcess | undefined;
  let passed = 0;
  for (const test of files) {
    let isSpent = CHANGES_NODE.test(readFileSync(test, "utf8"));
    simulating ??= startSimulationProcess({ file, member: "default" }, owner);
    const failure = await findFailure(simulating, test).catch((error: unknown) => {
      isSpent = true;
      return messageOf(error);
    });
    if (failure === undefined) passed += 1;
    else console.log(`${test.replace(/.*\//, "")}: ${failure.replace(/\s+/g, " ").slice(0, 240)}`);
    if (!isSpent) continue;
    simulating.end();
    simulating = undefined;
  }
  simulating?.end();
  await supervisor.close();
  console.log(`${passed} of ${files.length} tests pass.`);
  return passed >= GOAL * files.length ? 0 : 1;
}
