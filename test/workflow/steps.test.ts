// @module-tag long
// @module-tag build

import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { execa } from "execa";
import { expect, test } from "vitest";
import { parse } from "yaml";
import { readProject } from "../../harness/cli/init/project.ts";
import { listWatchedLockFiles } from "../../harness/cli/init/watched-files.ts";
import { makeWorkflow } from "../../harness/cli/init/workflow.ts";
import { shellCommand } from "../../harness/core/config/option.ts";
import { explainWhyNotComparable } from "../../reports/compare/compare.ts";
import { lockResult } from "../fixtures/results/lock-result.ts";
import { folderForTest, startHarness } from "../support/run-harness.ts";

const lock = { id: "lock", name: "the lock", gate: "lock", nightly: [], program: "" };
const scriptOf = (name, subject, cwd) =>
  parse(makeWorkflow([subject], readProject(cwd)).contents).jobs.compare.steps.find((step) =>
    step.name?.startsWith(name),
  ).run;

/** Replaces `npx harness`: it prints each command's name, and the comparison exits with $CODE. */
const STUB = `npx() {
  echo "ran $3"
  if [ "$3" = lock ]; then mkdir -p "$7/latest"; touch "$7/latest/report.html"; return; fi
  return $CODE
}
`;
const COMMIT = "git add -A && git -c user.name=t -c user.email=t@example.com commit -qm Change";
const PROJECT = `git init -q; mkdir -p app base/app; cd app
echo 'import { redis } from "./my client.js"; import "./bare.js"; await import("./lazy.js")' > lock.mjs
echo 'await import(process.env.DRIVER)' > computed.mjs; touch bare.js lazy.js
echo 'export { redis } from "../settings.js"' > 'my client.js'
touch ../settings.js server.js lock.py built.js; echo built.js > .gitignore; ${COMMIT}`;

test.each([
  ['./lock.mjs(call="run(name)")', "app/lock.mjs", 0, true],
  ["./lock.mjs", "app/my client.js", 1, true],
  ["./lock.mjs", "settings.js", 2, true],
  ["./lock.mjs", "app/bare.js", 0, true],
  ["./lock.mjs", "app/lazy.js", 0, true],
  ["./lock.mjs", "app/release.lua", 0, true],
  ["./computed.mjs", "app/server.js", 0, true],
  ["./lock.mjs", "package-lock.json", 0, true],
  ["./lock.mjs", "app/server.js", 0, false],
  ["./lock.mjs", "README.md", 0, false],
  ["./lock.py", "app/client.py", 0, true],
  ["./lock.py", "app/server.js", 0, false],
  ["./built.js", "app/server.js", 0, true],
  ["./built.js", "README.md", 0, false],
])(
  "the CI workflow compares a lock only if a relevant file changed (lock %s, changed %s, exit code %d, compared: %s)",
  async (argument, changed, code, isCompared) => {
    const root = folderForTest();
    const cwd = join(root, "app");
    await execa("bash", ["-ec", `${PROJECT}; echo >> '../${changed}'; ${COMMIT}`], { cwd: root });
    const script = scriptOf("Compare", { ...lock, watched: listWatchedLockFiles({ lock: [argument] }, cwd) }, cwd);
    const env = { RUNNER_TEMP: root, CODE: String(code) };
    const { exitCode, stdout } = await execa("bash", ["-ec", STUB + script], { cwd, env, reject: false });
    expect([exitCode, stdout.match(/(?<=^ran ).*/gm)]).toEqual([code, isCompared ? ["lock", "lock", "compare"] : null]);
  },
);

test.each([
  [0, 0],
  [1, 1],
  [2, 0],
  [64, 1],
])("a replay that exits with %d ends the gate's step with %d", async (code, expected) => {
  const cwd = folderForTest();
  mkdirSync(join(cwd, "counterexamples"));
  writeFileSync(join(cwd, "counterexamples/found.json"), "");
  const { steps } = parse(makeWorkflow([lock], readProject(cwd)).contents).jobs.gate;
  const script = STUB + steps.find(({ name }) => name?.startsWith("Replay")).run;
  expect((await execa("bash", ["-ec", script], { cwd, env: { CODE: `${code}` }, reject: false })).exitCode).toBe(
    expected,
  );
});

test("the comparison of the CI workflow settles an unclear result in the base's checkout", () => {
  expect(scriptOf("Compare", lock, folderForTest())).toContain('head.html --settle "$RUNNER_TEMP"/base ');
});

/** Runs the trend step after `earlier` nights, with a shell function in place of `npx`. */
async function judgeTrend(earlier, npx, { hasResult = true } = {}) {
  const cwd = folderForTest();
  const history = join(cwd, "history/lock");
  for (const folder of [history, join(cwd, "harness-results/lock-99")]) mkdirSync(folder, { recursive: true });
  for (let night = 0; night < earlier; night++) writeFileSync(join(history, `lock-${10 + night}.json`), "");
  if (hasResult) writeFileSync(join(cwd, "harness-results/lock-99/result.json"), "");
  const script = `npx() { ${npx}; }\n${findNightlyStep(cwd, "Judge").run}`;
  const { stdout, exitCode } = await execa("bash", ["-ec", script], { cwd, env: { RUNNER_TEMP: cwd }, reject: false });
  return { stdout, exitCode, kept: readdirSync(history) };
}

const listNightlySteps = (cwd) => parse(makeWorkflow([lock], readProject(cwd)).contents).jobs.nightly.steps;
const findNightlyStep = (cwd, start) =>
  listNightlySteps(cwd).find(({ name, uses }) => (name ?? uses)?.startsWith(start));

test.each([
  [1, 2, undefined],
  [2, 3, "3"],
  [30, 30, "30"],
])("with %d earlier results, the nightly job keeps %d and compares %s", async (earlier, count, compared) => {
  const { stdout, kept } = await judgeTrend(earlier, 'printf "%s\\n" "$@" | grep -c json');
  expect(/^\d+$/.exec(stdout)?.[0]).toBe(compared);
  expect([kept.length, kept.at(-1)]).toEqual([count, "lock-99.json"]);
});

test("after a change of options, the nightly job begins a new history, but no other error ends the old one", async () => {
  const refusal = explainWhyNotComparable([{ what: "regions", base: "3", head: "4", blocking: true }]);
  expect(await judgeTrend(3, `echo '${refusal}' >&2; return 64`)).toEqual({
    exitCode: 0,
    stdout: expect.stringContaining("a new history of the lock begins"),
    kept: ["lock-99.json"],
  });
  expect(await judgeTrend(3, "return 64")).toMatchObject({ exitCode: 64, kept: { length: 4 } });
  expect(await judgeTrend(3, "return 1")).toMatchObject({ exitCode: 1, kept: { length: 4 } });
  expect(await judgeTrend(3, "return 1", { hasResult: false })).toMatchObject({ exitCode: 0, kept: { length: 3 } });
});

test.each([
  ["was restored", "some-key", "return 1", true],
  ["does not exist yet", "", "echo 0", true],
  ["exists, but was not restored", "", "echo 7", false],
  ["cannot be listed", "", "return 1", false],
])("a history that %s", async (_, RESTORED, gh, isSaved) => {
  const cwd = folderForTest();
  const [restore, check, save] = ["actions/cache/restore", "Check", "actions/cache/save"].map((start) =>
    findNightlyStep(cwd, start),
  );
  const env = { RESTORED, GITHUB_OUTPUT: join(cwd, "output") };
  await execa("bash", ["-ec", `gh() { ${gh}; }\n${check.run}`], { cwd, env });
  expect(existsSync(env.GITHUB_OUTPUT)).toBe(isSaved);
  expect(save.if).toContain(`&& steps.${check.id}.outputs.save`);
  expect(save.with.key.startsWith(restore.with["restore-keys"])).toBe(true);
});

/** Runs `init --ci` after a run of a lock with these options, which was interrupted at once. */
async function initAfterLock(args, redis) {
  const cwd = folderForTest();
  const folder = join(cwd, "harness-results/lock-20270101T000000Z-000000");
  mkdirSync(folder, { recursive: true });
  const { stdout: plan } = await startHarness(["lock", "--dry-run", "--json", ...args.split(" ")], cwd);
  writeFileSync(join(folder, "plan.json"), plan);
  const stored = lockResult();
  const assert = /--assert (\S+)/.exec(args)?.[1];
  const result = {
    ...stored,
    status: "interrupted",
    replay: `npx harness lock ${shellCommand(args.split(" "))}`,
    config: { lock: ["set-nx"], ...(assert && { assert: [assert] }) },
    environment: { ...stored.environment, redis },
  };
  writeFileSync(join(folder, "result.json"), JSON.stringify(result));
  const { stdout, stderr } = await startHarness(["init", "--ci"], cwd);
  expect(stderr).toBe("");
  const { jobs } = parse(readFileSync(join(cwd, ".github/workflows/holdfast.yml"), "utf8"));
  const commandOf = ({ steps }) =>
    steps.flatMap(({ run }) => run?.match(/(?<=harness )lock .*?(?= --reporter)/) ?? [])[0];
  return { stdout, jobs, gate: commandOf(jobs.gate), nightly: commandOf(jobs.nightly) };
}

test("a workflow checks limits on real processes, with the Redis of the copied run", async () => {
  const { gate, jobs } = await initAfterLock("--assert acquire.p50<500ms", {
    version: "9.1.0",
    source: "valkey",
    how: "path",
  });
  expect(gate).toBe("lock --assert 'acquire.p50<500ms'");
  for (const { steps } of Object.values(jobs)) expect(JSON.stringify(steps)).toContain("valkey-server=9.1");
});

test("a long run gets a short form for pull requests, and a time limit that fits at night", async () => {
  const { gate, nightly, jobs, stdout } = await initAfterLock("--duration 2h");
  expect([gate, nightly]).toEqual(["lock --duration 2min --virtual", "lock --duration 2h"]);
  expect([jobs.gate["timeout-minutes"], jobs.nightly["timeout-minutes"]]).toEqual([60, 196]);
  expect(stdout).toContain("Pull requests test the lock with --duration 2min");
  expect(JSON.stringify(jobs)).not.toContain("micromamba");
});

test("a run that no job could finish is shortened at night, but never so much that its faults do not fit", async () => {
  const { gate, nightly, stdout } = await initAfterLock("--duration 12h --rate 60 --faults redis-restart(every=5min)");
  expect(gate).toContain("--duration 18min");
  expect(nightly).toContain("--duration 245min");
  expect(stdout).toContain("GitHub ends a job after six hours");
});

test("the CI workflow runs composer install in the base checkout when it compares a PHP lock", async () => {
  const cwd = folderForTest();
  mkdirSync(join(cwd, "base"));
  for (const folder of [".", "base"]) writeFileSync(join(cwd, folder, "composer.json"), "{}");
  const stubs = 'git() { [ "$1" != diff ]; }; npm() { :; }; composer() { echo "$1 in $PWD"; }\n';
  const script = stubs + scriptOf("Prepare", { ...lock, languages: ["php"] }, cwd);
  expect((await execa("bash", ["-ec", script], { cwd, env: { RUNNER_TEMP: cwd } })).stdout).toBe(
    `install in ${cwd}/base`,
  );
});

test("harness init --ci says that speed is not compared until the lock has also run with harness lock", async () => {
  const cwd = folderForTest();
  const init = async () => (await startHarness(["init", "--ci", "--force"], cwd)).stdout;
  await startHarness(["explore", "--lock", "set-nx", "--schedules", "5", "--threads", "1"], cwd);
  expect(await init()).toContain("cannot detect a slower lock");
  await startHarness(["lock", "--virtual", "--faults", "none", "--duration", "2s"], cwd);
  const withBoth = await init();
  expect(withBoth).toContain("tests the lock and the lock under faults");
  expect(withBoth).not.toContain("cannot detect a slower lock");
});

/** Stores the plan of `harness app` with these arguments as the latest run, and runs `init --ci`. */
async function initAfterApp(args, beforeInit = (_cwd) => {}) {
  const cwd = folderForTest();
  for (const file of ["worker.mjs", "shop.scenario.mjs"]) writeFileSync(join(cwd, file), "");
  mkdirSync(join(cwd, "harness-results/latest"), { recursive: true });
  const { stdout: plan } = await startHarness(["app", "--dry-run", ...args.split(" ")], cwd);
  writeFileSync(join(cwd, "harness-results/latest/plan.json"), plan);
  beforeInit(cwd);
  const file = join(cwd, ".github/workflows/holdfast.yml");
  const { stdout, stderr, exitCode } = await startHarness(["init", "--ci"], cwd);
  return { stdout, stderr, exitCode, jobs: existsSync(file) ? parse(readFileSync(file, "utf8")).jobs : undefined };
}

const listAppCommands = ({ steps }) => steps.flatMap(({ run }) => run?.match(/(?<=harness )app .*/) ?? []);

test.each([
  ["--bullmq q -- node worker.mjs", ["real"]],
  ["--bullmq q --only-faults worker-kill -- node worker.mjs", ["real"], /only the nightly job injects all/],
  ["--effect (.+) -- node worker.mjs", ["real", "virtual"]],
  ["--virtual --effect (.+) -- node worker.mjs", ["virtual", "real"]],
  ["--effect (.+) -- python3 worker.py", ["real"], /nightly job omits.*starts python3/],
  ["--scenario shop.scenario.mjs -- node worker.mjs", ["real"]],
  ["--virtual --scenario shop.scenario.mjs -- node worker.mjs", ["virtual"]],
])("the gate repeats app %s", async (args, nightly, note = /did not finish/) => {
  const { jobs, stdout } = await initAfterApp(args);
  const [gate] = listAppCommands(jobs.gate);
  expect(gate.replace(/ --seed 1| --reporter \S+|'/g, "")).toBe(`app ${args}`);
  expect(listAppCommands(jobs.nightly).map((line) => (/--virtual/.test(line) ? "virtual" : "real"))).toEqual(nightly);
  expect(JSON.stringify(jobs.gate)).toContain("apparmor");
  expect(stdout).toMatch(note);
  expect("compare" in jobs).toBe(!args.startsWith("--bullmq"));
});

test("init --ci writes nothing if the gate cannot start", async () => {
  const args = "--virtual --scenario shop.scenario.mjs -- node worker.mjs";
  const { exitCode, stderr, jobs } = await initAfterApp(args, (cwd) => rmSync(join(cwd, "shop.scenario.mjs")));
  expect([exitCode, jobs]).toEqual([64, undefined]);
  expect(stderr).toMatch(/No workflow was written.*shop\.scenario\.mjs/s);
});

test("init --ci warns that the copied run failed", async () => {
  const cwd = folderForTest();
  await startHarness(["converge", "--crdt", "row-lww", "--schedules", "200", "--seed", "7", "--threads", "1"], cwd);
  expect((await startHarness(["init", "--ci"], cwd)).stdout).toContain("the copied run of the replicas FAILED");
});
