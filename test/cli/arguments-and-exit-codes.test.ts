// @module-tag gate
// @module-tag build

import { spawn } from "node:child_process";
import { existsSync, mkdirSync, readdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { createInterface } from "node:readline";
import { execa } from "execa";
import { describe, expect, test } from "vitest";
import { identifyProcess, isAlive } from "../../harness/core/supervisor/process-identity.ts";
import { childrenIn, startChildren } from "../support/daemons.ts";
import { until } from "../support/run-harness.ts";
import { shareCommand } from "../support/shared-command.ts";

const bin = resolve("dist/harness/cli/bin.js");
const faults = "redis-pause(at=1s, for=2s), worker-stop(for=1s)";
const { folder, run: inSharedProcess } = shareCommand();

const harness = (args: readonly string[], env: Record<string, string> = {}) =>
  execa(process.execPath, [bin, ...args], { cwd: folder, env, reject: false, extendEnv: true });

describe("CLI basics", () => {
  test.each([[[]], [["--help"]], [["help"]], [["-h"]]])(
    "harness %j prints help with example commands",
    async (args) => {
      const { stdout, stderr, exitCode } = await harness(args);
      expect(exitCode).toBe(0);
      expect(stdout).toContain("harness lock --dry-run");
      expect(stderr).toBe("");
    },
  );

  test("HARNESS_POSTGRES_BIN causes no unknown-variable warning", async () => {
    expect((await harness(["completion", "bash"], { HARNESS_POSTGRES_BIN: "/opt/postgres" })).stderr).toBe("");
  });

  test("--version prints the version number", async () => {
    expect((await harness(["--version"])).stdout).toMatch(/^\d+\.\d+\.\d+/);
  });

  test("'lock --help' and 'help lock' print the same help", async () => {
    const { stdout } = await inSharedProcess("lock", "--help");
    expect(stdout).toContain("--assert LIMIT");
    expect((await inSharedProcess("help", "lock")).stdout).toBe(stdout);
  });

  test("'app --help' lists twelve options, and --help-all lists the rest", async () => {
    const short = (await inSharedProcess("app", "--help")).stdout;
    expect(short.match(/^ {2}--/gm)).toHaveLength(12);
    expect(short).toContain("harness app --help-all");
    expect((await inSharedProcess("app", "--help-all")).stdout).toContain("--sentinel-name");
  });
});

describe("the CLI exits with 64 and explains the problem when it is given", () => {
  test.each([
    [["lokc"], 'There is no command "lokc". Did you mean "lock"?'],
    [["--seed", "7"], "Put the command first, and --seed after it."],
    [["converge", "--duration", "3s"], 'Did you mean "--time"?'],
    [["lock", "--cluster"], 'Did you mean "--topology cluster"?'],
    [["lock", "--replicas", "2"], 'Did you mean "--topology replicated"?'],
    [["converge", "--replicas", "2"], 'Did you mean "--regions"?'],
    [["lock", "--soak"], 'Did you mean "--duration 72h"?'],
    [["lock", "--tls"], 'Did you mean "--redis rediss://HOST:PORT"?'],
    [["lock", "--redis-url", "redis://127.0.0.1:1"], 'Did you mean "--redis"?'],
    [["lock", "--workers", "4,8,16"], "To compare several, use --sweep workers=4,8,16."],
    [["lock", "--tll", "3s"], 'Did you mean "--ttl"?'],
    [["lock", "--ttl", "15"], '--ttl 15: "15" has no unit; write 15s or 15ms.'],
    [["lock", "--ttl", "0s"], "--ttl 0s: 0s is too short"],
    [["lock", "--ttl=-5s"], "this duration cannot have a sign"],
    [["lock", "--workers", "four"], '"four" is not a whole number'],
    [["lock", "--faults", "redis-puase(for=2s)"], 'Did you mean "redis-pause"?'],
    [["lock", "--faults", "redis-pause(at=4s, for=2s)"], "The shortest --duration that fits 3 rounds is 18s."],
    [["lock", "--faults", "nowhere.yaml"], "--faults nowhere.yaml cannot be read"],
    [["lock", "--faults", faults, "--lock", "setnx"], 'Did you mean "set-nx"?'],
    [["lock", "--faults", faults, "--lock", "./nowhere.ts"], "there is no such file"],
    [
      ["lock", "--faults", faults, "--lock", "set-nx(foo=1)", "--dry-run"],
      'options of set-nx: Unrecognized key: "foo"',
    ],
    [["lock", "--faults", faults, "--job", "webhook(foo=1)", "--dry-run"], 'there is no option "foo"'],
    [["lock", "--faults", faults, "--queue", "streams(foo=1)", "--dry-run"], 'there is no option "foo"'],
    [["lock", "--faults", faults, "--job", "webhok"], 'Did you mean "webhook"?'],
    [["lock", "--faults", faults, "--job-time", "recorded(nowhere.txt)"], "recorded(nowhere.txt) cannot be read"],
    [["lock", "--redis", "redis://localhost", "--faults", faults], "redis-pause would affect other clients"],
    [["lock", "--rate", "max", "--faults", faults], "measures only performance, without faults"],
    [["lock", "--lock", "bullmq", "--keys", "10"], "--lock bullmq locks each job separately"],
    [["list", "lokcs"], 'Did you mean "locks"?'],
  ])("the invalid arguments %j", async (args, message) => {
    const { stdout, stderr, exitCode } = await inSharedProcess(...args);
    expect(stderr).toContain(message);
    expect(stderr).not.toMatch(/\n\s+at /);
    expect(exitCode).toBe(64);
    expect(stdout).toBe("");
    expect(readdirSync(folder)).toEqual([]);
  });

  test.runIf(process.platform === "linux")("an --out folder that cannot be created", async () => {
    const { exitCode, stderr } = await harness([
      "converge",
      "--crdt",
      "pn-counter",
      "--schedules",
      "10",
      "--out",
      "/proc/foo",
    ]);
    // Root passes the permission check and fails only when creating the folder, so there are two possible messages.
    expect(stderr).toMatch(
      /^(--out|Results cannot be written to) \/proc\/foo: .* (Choose a writable folder|Name another folder)/,
    );
    expect(exitCode).toBe(64);
  });

  test("an --out path inside a regular file", async () => {
    writeFileSync(join(folder, "taken"), "");
    const { stderr, exitCode } = await harness(["lock", "--faults", faults, "--out", "taken/results", "--dry-run"]);
    expect(stderr).toContain("is a file, not a folder");
    expect(exitCode).toBe(64);
  });

  test.each([
    ["throws.ts", "throw new Error('no database');", "no database"],
    ["nothing.ts", "export {};", "must export a function `createLock`"],
    ["with-lock.cjs", "module.exports = () => {};", "`defineLock({ using })` (docs/guides/your-lock.md)"],
    ["other.mjs", "export const create = () => {};", "It exports create"],
    [
      "null.cjs",
      "module.exports = null;",
      "must export a function `createLock`, as a named export or as a property of its default export. It exports null",
    ],
    ["null.ts", "export default null;", "null.ts could not be loaded: its default export is null"],
    ["made-of-nothing.ts", "export const createLock = () => ({});", "lacks `acquire`, `release`, `redisKeys`."],
    ["makes-null.mjs", "export const createLock = async () => null;", "returned null; it must return a lock"],
    ["syntax.ts", "export const = 3;", "could not be loaded"],
    ["vague.ts", "export const createLock = () => {}; export const capabilities = {};", "its `capabilities` must have"],
    [
      "many.ts",
      "export const createLock = () => { throw 0; }; export const capabilities = { renewal: 'none', fencing: 'none', nodes: 5, client: 'x' };",
      "needs 5 independent Redis nodes",
    ],
  ])("the unusable lock file %s", async (name, text, message) => {
    writeFileSync(join(folder, name), text);
    const { stderr, exitCode } = await inSharedProcess("lock", "--faults", faults, "--lock", `./${name}`, "--dry-run");
    expect(stderr).toContain(message);
    expect(exitCode).toBe(64);
  });
});

describe("a user module that hangs or exits while loading", () => {
  test.each([
    ["--lock", "await new Promise(() => {});", /^--lock: .*module\.mjs .*a top-level await that never resolves/],
    ["--lock", "process.exit(3);", /^--lock: .*module\.mjs exits its process while loading \(exit code 3\)/],
    ["--lock", 'console.error("Set REGION."); process.exit(1);', /exit code 1\)\. Its last lines:\n {2}Set REGION\.$/],
    ["--config", 'console.log("Set REGION."); process.exit(1);', /Its last lines:\n {2}Set REGION\.$/],
    ["--reporter", "process.exit(0);", /^--reporter: .*module\.mjs exits its process while loading/],
    ["--config", "process.exit(0);", /module\.mjs exits its process while loading/],
  ])("is named in a usage error (%s with the source %j)", async (flag, code, said) => {
    writeFileSync(join(folder, "module.mjs"), code);
    const { exitCode, stderr } = await harness(["lock", "--dry-run", flag, "./module.mjs"]);
    expect(stderr).toMatch(said);
    expect(exitCode).toBe(64);
  });

  test.runIf(process.platform === "linux")("leaves no child process behind", async () => {
    writeFileSync(join(folder, "module.mjs"), `${startChildren("started")} process.exit(3);`);
    const { exitCode } = await harness(["lock", "--dry-run", "--allow-write", ".", "--lock", "./module.mjs"]);
    expect(exitCode).toBe(64);
    const children = childrenIn(join(folder, "started"));
    expect(children).toHaveLength(2);
    await until(() => !children.some((child) => isAlive(child)));
  });

  test("can be interrupted with Ctrl-C during an infinite loop", async () => {
    writeFileSync(
      join(folder, "module.mjs"),
      // Only an adapter's top-level code can write the real file that the test waits for.
      `import { writeFileSync } from "node:fs"; export function createAdapter() {} writeFileSync("loops", ""); for (;;) {}`,
    );
    const running = harness(["converge", "--crdt", "./module.mjs", "--allow-write", "."]);
    while (!readdirSync(folder).includes("loops")) await new Promise((resolve) => setTimeout(resolve, 50));
    running.kill("SIGINT");
    const { exitCode, stderr } = await running;
    expect(stderr).toContain("Interrupted by SIGINT while ");
    expect(exitCode).toBe(130);
  });
});

describe("failures to write output", () => {
  test.runIf(existsSync("/dev/full"))("the CLI exits with 69 if stdout is on a full disk", async () => {
    const { exitCode, stderr } = await execa("sh", ["-c", `"${process.execPath}" "${bin}" list faults > /dev/full`], {
      reject: false,
    });
    expect(stderr).toContain("Standard output could not be written: there is no space left (ENOSPC).");
    expect(exitCode).toBe(69);
  });

  test.each([
    [
      "cannot be written",
      "export const onResult = () => ({ files: { 'blocked.txt': 'x' } });",
      "blocked.txt could not",
    ],
    ["throws", "export const onResult = () => { throw new Error('no'); };", "could not be generated: no."],
    ["never settles", "export const onResult = () => new Promise(() => {});", "a promise that never settles"],
  ])("harness report exits with 69 if a custom report %s", async (_what, code, said) => {
    const run = ["converge", "--crdt", "pn-counter", "--schedules", "10", "--quiet"];
    expect((await harness(run)).exitCode).toBe(0);
    mkdirSync(join(folder, "harness-results", "latest", "blocked.txt"));
    writeFileSync(join(folder, "reporter.mjs"), code);
    const { exitCode, stderr } = await harness(["report", "--reporter", "./reporter.mjs"]);
    expect(stderr).toContain(said);
    expect(exitCode).toBe(69);
  });

  test("a passing run exits with 69 if its reporter throws", async () => {
    writeFileSync(join(folder, "reporter.mjs"), "export const onResult = () => { throw new Error('no'); };");
    const run = ["converge", "--crdt", "pn-counter", "--schedules", "10", "--quiet"];
    const { exitCode, stderr } = await harness([...run, "--reporter", "./reporter.mjs"]);
    expect(stderr).toContain("could not be generated: no.");
    expect(exitCode).toBe(69);
  });
});

describe("harness lock --dry-run", () => {
  const dryRun = ["lock", "--faults", faults, "--dry-run"];

  test("prints the seed and each planned fault, and writes no files", async () => {
    const { stdout, exitCode } = await harness([...dryRun, "--seed", "7"]);
    expect(exitCode).toBe(0);
    expect(stdout).toContain("seed      7");
    expect(stdout).toMatch(/worker-stop\(at=0s, for=1s, target=worker:\d\)/);
    expect(stdout).toContain("redis-pause(at=1s, for=2s, target=node:1)");
    expect(readdirSync(folder)).toEqual([]);
  });

  test("prints an identical plan for the same seed", async () => {
    const [one, other, third] = await Promise.all([
      harness([...dryRun, "--json", "--seed", "7"]),
      harness([...dryRun, "--json", "--seed", "7"]),
      harness([...dryRun, "--json"]),
    ]);
    expect(JSON.parse(one.stdout)).toMatchObject({ schema: "harness.plan/1", seed: 7 });
    expect(one.stdout).toBe(other.stdout);
    expect(third.stdout).not.toBe(one.stdout);
  });

  test("plans a user's lock file with its options alongside the built-in locks", async () => {
    writeFileSync(
      join(folder, "my-lock.ts"),
      "export const createLock = (): never => { throw new Error('not here'); };",
    );
    const { stdout } = await harness([...dryRun, "--json", "--lock", "set-nx", "--lock", "./my-lock.ts(retries=3)"]);
    const { arms } = JSON.parse(stdout);
    expect(arms.map(({ name }: { name: string }) => name)).toEqual([
      "none-literal",
      "none",
      "set-nx",
      "my-lock(retries=3)",
    ]);
    expect(arms[3].lock).toEqual({ name: "my-lock", path: join(folder, "my-lock.ts"), options: { retries: 3 } });
  });

  test("reads faults from a YAML file, and reports errors by line and column", async () => {
    writeFileSync(join(folder, "plan.yaml"), "faults:\n  - name: redis-pause\n    at: 1s\n    for: 2s\n");
    expect((await inSharedProcess("lock", "--faults", "plan.yaml", "--dry-run")).stdout).toContain(
      "redis-pause(at=1s, for=2s, target=node:1)",
    );
    writeFileSync(join(folder, "plan.yaml"), "faults:\n  - name: redis-pause\n    at: 1\n");
    expect((await inSharedProcess("lock", "--faults", "plan.yaml", "--dry-run")).stderr).toContain(
      'plan.yaml:3:9: "1" has no unit',
    );
  });

  test("reads --job-time recorded(FILE) from that file", async () => {
    writeFileSync(join(folder, "times.txt"), "12ms\n1.5s\n");
    const { stdout } = await inSharedProcess(...dryRun, "--json", "--job-time", "recorded(times.txt)");
    expect(JSON.parse(stdout).job.time).toEqual({ kind: "recorded", valuesMs: [12, 1500] });
  });
});

describe("configuration", () => {
  test("--print-config shows whether each value comes from a flag, variable, file, preset or default", async () => {
    writeFileSync(
      join(folder, "harness.config.ts"),
      "export default { seed: 3, lock: { workers: 6, ttl: '9s', rounds: 2 } };",
    );
    const args = ["lock", "--print-config", "--workers", "8", "--preset", "incident"];
    const { stdout, exitCode } = await harness(args, { HARNESS_TTL: "5s", HARNESS_JOB: "webhook" });
    expect(exitCode).toBe(0);
    const line = (key: string) =>
      stdout
        .split("\n")
        .find((text) => text.startsWith(`${key} `))
        ?.replace(/\s+/g, " ");
    expect(line("workers")).toBe("workers 8 flag: --workers");
    expect(line("ttl")).toBe("ttl 5s environment: HARNESS_TTL");
    expect(line("rounds")).toBe("rounds 2 file: harness.config.ts: lock.rounds");
    expect(line("seed")).toBe("seed 3 file: harness.config.ts: seed");
    expect(line("rate")).toBe("rate 600/min preset: --preset incident");
    expect(line("job")).toBe("job webhook environment: HARNESS_JOB");
    expect(line("ack")).toBe("ack inside default");
    const json = JSON.parse((await harness([...args, "--json"])).stdout);
    expect(json.values.workers).toEqual({ value: "8", origin: { kind: "flag", detail: "--workers" } });
  });

  test("paths in a configuration file are relative to that file", async () => {
    mkdirSync(join(folder, "locks"));
    mkdirSync(join(folder, "deep"));
    writeFileSync(
      join(folder, "locks", "mine.mjs"),
      "const capabilities = { renewal: 'none', fencing: 'none', nodes: 1, client: 'x' };\nexport const createLock = () => ({ capabilities, acquire() {}, release() {}, redisKeys: () => [], close() {} });",
    );
    writeFileSync(
      join(folder, "harness.config.json"),
      JSON.stringify({ lock: { lock: ["./locks/mine.mjs"], faults } }),
    );
    const { stdout } = await execa(process.execPath, [bin, "lock", "--dry-run", "--json"], {
      cwd: join(folder, "deep"),
    });
    expect(JSON.parse(stdout).arms[2].lock.path).toBe(join(folder, "locks", "mine.mjs"));
  });

  test("an unknown key is rejected with the closest valid key", async () => {
    writeFileSync(join(folder, "harness.config.json"), '{ "lock": { "wrokers": 4 } }');
    const { stderr, exitCode } = await inSharedProcess("lock", "--dry-run");
    expect(stderr).toContain('harness.config.json: there is no option "lock.wrokers". Did you mean "workers"?');
    expect(exitCode).toBe(64);
  });

  test.each([
    ["app --virtual", { workers: "2", jobs: "4" }],
    ["lock --sweep rate", { faults: ["none"], duration: "3s" }],
    ["lock --queue bullmq --visibility 5s", { ack: "after", claimInterval: "500ms" }],
  ])("%s --print-config shows the defaults of that mode", async (line, expected) => {
    const { values } = JSON.parse((await inSharedProcess(...line.split(" "), "--print-config", "--json")).stdout);
    for (const [key, value] of Object.entries(expected)) expect(values[key].value).toEqual(value);
  });

  test("--print-config masks a Redis password", async () => {
    const { stdout } = await harness(["lock", "--print-config", "--redis", "redis://user:secret@host:6379/0"]);
    expect(stdout).toContain("redis://user:***@host:6379/0");
    expect(stdout).not.toContain("secret");
  });
});

test("on an older Node, the command names the version that it needs", async () => {
  const older = 'data:text/javascript,Object.defineProperty(process.versions, "node", { value: "24.1.0" })';
  const { exitCode, stderr } = await execa(process.execPath, ["--import", older, "bin/harness.js", "doctor"], {
    reject: false,
  });
  expect([exitCode, stderr]).toEqual([69, expect.stringContaining("needs Node 26 or later, but this is Node 24.1.0")]);
});

test("the CLI exits quietly with 0 if its stdout pipe is closed early", async () => {
  const largePlan = ["--duration", "1h", "--rounds", "3"];
  const child = spawn(process.execPath, [bin, "lock", "--faults", faults, "--dry-run", "--json", ...largePlan], {
    cwd: folder,
    stdio: ["ignore", "pipe", "pipe"],
  });
  let errors = "";
  child.stderr.on("data", (chunk) => {
    errors += chunk;
  });
  child.stdout.once("data", () => child.stdout.destroy());
  const code = await new Promise((done) => child.on("close", done));
  expect(errors).toBe("");
  expect(code).toBe(0);
});

describe("informational commands", () => {
  test.each([
    ["locks", "set-nx"],
    ["faults", "redis-pause"],
    ["profiles", "article"],
    ["presets", "incident"],
    ["queues", "streams"],
    ["jobs", "webhook"],
    ["topologies", "single"],
    ["checks", "exclusion"],
    ["crdts", "document"],
    ["oracles", "DIVERGED"],
    ["scenes", "1"],
  ])("harness list %s prints the entries as text and as JSON", async (what, member) => {
    const { stdout, exitCode } = await inSharedProcess("list", what);
    expect(exitCode).toBe(0);
    expect(stdout).toMatch(new RegExp(`^ {0,2}${member}\\b`, "m"));
    const json = JSON.parse((await inSharedProcess("list", what, "--json")).stdout);
    expect(json.map(({ name }: { name: string }) => name)).toContain(member);
    expect((await inSharedProcess("list")).stdout).toContain(what);
  });

  test.each(["lock", "converge", "explore", "app", "config"])(
    "harness schema %s prints a JSON Schema",
    async (what) => {
      const schema = JSON.parse((await inSharedProcess("schema", what)).stdout);
      expect(schema.$schema).toContain("json-schema.org");
      expect(Object.keys(schema.properties).length).toBeGreaterThan(3);
    },
  );

  test("harness lab prints the requested CRDT lessons, and with --step advances one step per line of input", async () => {
    expect((await harness(["lab", "1", "2"])).stdout).toContain("Scene 2:");
    const json = JSON.parse((await harness(["lab", "5", "--json"])).stdout);
    expect(json.length).toBeGreaterThan(1);
    const stepwise = await execa(process.execPath, [bin, "lab", "1", "--step"], { input: "\n\nq\n" });
    expect(stepwise.stdout).toContain("1.  ");
    expect(stepwise.stdout).not.toContain("3.  ");
    expect((await harness(["lab", "9"])).stderr).toContain('There is no scene "9".');
  });

  test("harness doctor reports on each prerequisite, and exits with 69 if the machine is not ready", async () => {
    const { stdout, exitCode } = await harness(["doctor", "--json"]);
    const { ready, findings } = JSON.parse(stdout);
    expect(exitCode).toBe(ready ? 0 : 69);
    expect(findings.map(({ topic }: { topic: string }) => topic)).toEqual([
      "node",
      "redis",
      "postgres",
      "ports",
      "sandbox",
      "machine",
      "timers",
      "noise",
    ]);
  });
});

describe("setup commands", () => {
  test("harness init writes working example files, and overwrites existing ones only with --force", async () => {
    symlinkSync(resolve("node_modules"), join(folder, "node_modules"));
    const { stdout, exitCode } = await harness(["init"]);
    expect(exitCode).toBe(0);
    expect(stdout).toContain("wrote  my-lock.ts");
    const replicas = await harness([
      "converge",
      "--crdt",
      "./my-replicas.ts",
      "--schedules",
      "40",
      "--seed",
      "1",
      "--threads",
      "1",
    ]);
    expect(replicas.stdout).toContain("PASSED");
    const plan = await harness(["lock", "--dry-run"]);
    expect(plan.stderr).toBe("");
    expect(plan.stdout).toContain("set-nx (lock), my-lock (lock)");
    expect((await harness(["init"])).stdout).toContain("kept   my-lock.ts");
    expect((await harness(["init", "--force"])).stdout).toContain("wrote  my-lock.ts");
  });

  test("the bash completion script completes commands and option values", async () => {
    const script = (await harness(["completion", "bash"])).stdout;
    const wrapper = join(folder, "harness");
    writeFileSync(wrapper, `#!/bin/sh\nexec "${process.execPath}" "${bin}" "$@"\n`, { mode: 0o755 });
    const { stdout } = await execa(
      "bash",
      [
        "-c",
        `${script}
COMP_WORDS=(harness lock --ack ""); COMP_CWORD=3; _harness_yargs_completions; echo "\${COMPREPLY[@]}"
COMP_WORDS=(harness li); COMP_CWORD=1; _harness_yargs_completions; echo "\${COMPREPLY[@]}"`,
      ],
      {
        env: { PATH: `${folder}:${process.env.PATH}` },
      },
    );
    expect(stdout.split("\n")).toEqual(["inside after", "list"]);
  });
});

test("harness proxy exits when the npx process that started it is terminated", async () => {
  const shell = spawn("sh", ["-c", `"${process.execPath}" "${bin}" proxy --port 0 & echo $!; wait`], {
    env: { ...process.env, npm_lifecycle_event: "npx" },
    stdio: ["ignore", "pipe", "ignore"],
  });
  const lines = createInterface({ input: shell.stdout })[Symbol.asyncIterator]();
  const proxy = Number((await lines.next()).value);
  expect((await lines.next()).value).toMatch(/^http:/);
  shell.kill("SIGTERM");
  while (identifyProcess(proxy)) await new Promise((resolve) => setTimeout(resolve, 50));
});

test("harness proxy exits if its npx parent died before it started", async () => {
  const afterShell = `while kill -0 $$; do sleep 0.05; done; exec "${process.execPath}" "${bin}" proxy --port 0`;
  const shell = spawn("sh", ["-c", `(${afterShell}) & echo $!`], {
    env: { ...process.env, npm_lifecycle_event: "npx" },
    stdio: ["ignore", "pipe", "ignore"],
    detached: true,
  });
  const lines = createInterface({ input: shell.stdout })[Symbol.asyncIterator]();
  const proxy = Number((await lines.next()).value);
  while (identifyProcess(proxy)) await new Promise((resolve) => setTimeout(resolve, 50));
});
