// @module-tag gate
// @module-tag build

import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { execa } from "execa";
import { expect, test } from "vitest";
import { parse } from "yaml";
import { readProject } from "../../harness/cli/init/project.ts";
import { listWatchedLockFiles } from "../../harness/cli/init/watched-files.ts";
import { makeWorkflow } from "../../harness/cli/init/workflow.ts";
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

test.each([
  [1, 2, undefined],
  [2, 3, "3"],
  [30, 30, "30"],
])("with %d earlier results, the nightly job keeps %d and compares %s", async (earlier, kept, compared) => {
  const cwd = folderForTest();
  const history = join(cwd, "history/lock");
  for (const folder of [history, join(cwd, "harness-results/lock-99")]) mkdirSync(folder, { recursive: true });
  for (let night = 0; night < earlier; night++) writeFileSync(join(history, `lock-${10 + night}.json`), "");
  writeFileSync(join(cwd, "harness-results/lock-99/result.json"), "");
  const { steps } = parse(makeWorkflow([lock], readProject(cwd)).contents).jobs.nightly;
  const [restore, judge, save] = steps.slice(-4);
  expect(save.with.key.startsWith(restore.with["restore-keys"])).toBe(true);
  const countResults = 'npx() { printf "%s\\n" "$@" | grep -c json; }\n';
  const { stdout } = await execa("bash", ["-ec", countResults + judge.run], { cwd, env: { RUNNER_TEMP: cwd } });
  expect(/^\d+$/.exec(stdout)?.[0]).toBe(compared);
  expect([readdirSync(history).length, readdirSync(history).at(-1)]).toEqual([kept, "lock-99.json"]);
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
