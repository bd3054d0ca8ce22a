// @module-tag gate
// @module-tag build

import {
  cpSync,
  existsSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  realpathSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { execa } from "execa";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { findTool } from "../tools/find-tool.ts";

/** An otherwise empty folder in which the package is installed, exactly as npm would publish it. */
let folder: string;
let tarball: string;
let warnings: string;
let packed: { size: number; unpackedSize: number; files: { path: string }[] };

beforeAll(async () => {
  folder = mkdtempSync(join(tmpdir(), "holdfast-package-"));
  if (!existsSync("dist/types")) await execa("node", ["build.mjs", "--types"]);
  const { stdout } = await execa("npm", ["pack", "--ignore-scripts", "--json", "--pack-destination", folder]);
  [packed] = JSON.parse(stdout);
  tarball = join(folder, JSON.parse(stdout)[0].filename);
  mkdirSync(join(folder, "user"));
  writeFileSync(join(folder, "user", "package.json"), JSON.stringify({ name: "user", version: "1.0.0" }));
  const installed = await execa(
    "npm",
    ["install", "--save-dev", "--no-audit", "--no-fund", "--prefer-offline", tarball],
    {
      cwd: join(folder, "user"),
      env: { NODE_EXTRA_CA_CERTS: process.env.CA_CERTS_FOR_NPM },
    },
  );
  warnings = installed.stderr;
}, 900_000);
afterAll(() => rmSync(folder, { recursive: true, force: true }));

const inFolder = (...args: [command: string, ...rest: string[]]) => {
  const [command, ...rest] = args;
  return execa(command, rest, { cwd: join(folder, "user"), reject: false, stdin: "ignore" });
};
const harness = (...args: string[]) => inFolder(join(folder, "user/node_modules/.bin/harness"), ...args);

let initRun: ReturnType<typeof harness> | undefined;
const init = () => (initRun ??= harness("init"));

/** Returns strict tsc's diagnostics for files in the user's folder, including errors in package declarations. */
async function compilerSays(...files: string[]): Promise<string> {
  const flags = ["--noEmit", "--strict", "--exactOptionalPropertyTypes", "--module", "nodenext", "--target", "es2023"];
  const types = ["--typeRoots", resolve("node_modules/@types"), "--types", "node"];
  const tsc = resolve("node_modules/typescript/bin/tsc");
  return (await inFolder(process.execPath, tsc, ...flags, ...types, ...files)).stdout;
}

describe("the npm tarball", () => {
  test("installs without an EBADENGINE warning", () => {
    expect(warnings).not.toContain("EBADENGINE");
  });

  test("has no install scripts", () => {
    expect(warnings).not.toMatch(/script/i);
    const { scripts } = JSON.parse(readFileSync("package.json", "utf8")) as { scripts: Record<string, string> };
    expect(["preinstall", "install", "postinstall", "prepare"].filter((name) => name in scripts)).toEqual([]);
  });

  test("contains the build, public types, docs and examples, but no tests or source maps, within its size limit", () => {
    const paths = packed.files.map(({ path }) => path);
    expect(
      paths.filter(
        (path) =>
          !/^(bin|dist|docs|examples)\/|^(README|CHANGELOG|UPGRADING)\.md$|^LICENSE$|^package\.json$/.test(path),
      ),
    ).toEqual([]);
    expect(paths.filter((path) => /\.map$|\.test\./.test(path))).toEqual([]);
    // The bundled simulations ship as TypeScript source, because `harness init` copies them.
    const sources = paths.filter((path) => /(?<!\.d)\.ts$/.test(path));
    expect(sources.filter((path) => !/^(dist\/workloads\/simulations|examples)\//.test(path))).toEqual([]);
    expect(sources).toContain("dist/workloads/simulations/rate-limiter/rate-limiter.sim.ts");
    expect(paths).toContain("dist/types/harness/api/library.d.cts");
    expect(paths.filter((path) => /^dist\/types\/(reports\/html|workloads\/locks)/.test(path))).toEqual([]);
    // The packed and unpacked sizes, in MB.
    expect(packed.size / 1e6).toBeLessThan(3.7);
    expect(packed.unpackedSize / 1e6).toBeLessThan(13.8);
  });

  test("includes the licences of bundled dependencies", () => {
    const notices = readFileSync("dist/THIRD-PARTY-LICENCES.txt", "utf8");
    for (const name of ["yargs", "zod", "ioredis", "d3-scale", "tinyglobby"]) {
      expect(notices).toMatch(new RegExp(`^- ${name} \\d`, "m"));
    }
    expect(notices).toContain("Permission is hereby granted");
  });

  test("has valid entry points and types for both ES modules and CommonJS", async () => {
    const publint = await execa(findTool(".bin/publint"), ["run", tarball, "--strict"], { reject: false });
    expect(publint.stdout).toContain("All good!");
    // Vitest supports only ES modules, so the `./vitest` entry point is checked as ESM-only.
    const attw = [tarball, "--format", "ascii", "--no-color"];
    for (const [profile, ...entries] of [
      ["strict", "--exclude-entrypoints", "./vitest"],
      ["esm-only", "--entrypoints", "./vitest"],
    ] as const) {
      const found = await execa(findTool(".bin/attw"), [...attw, "--profile", profile, ...entries], { reject: false });
      expect(found.stdout).toMatch(/from ESM\)?: 🟢/);
      expect(found.exitCode, found.stdout).toBe(0);
    }
  });
});

describe("the installed package", () => {
  test("has no dependency with an install script", () => {
    const lock = JSON.parse(readFileSync(join(folder, "user/node_modules/.package-lock.json"), "utf8"));
    const packages = Object.entries(lock.packages as Record<string, { hasInstallScript?: boolean }>);
    expect(packages.filter(([, { hasInstallScript }]) => hasInstallScript).map(([path]) => path)).toEqual([]);
    expect(packages.length).toBeLessThan(145);
  });

  test("runs harness --version, --help and converge", async () => {
    expect((await inFolder("npx", "--no-install", "harness", "--version")).stdout).toBe(
      JSON.parse(readFileSync("package.json", "utf8")).version,
    );
    expect((await harness("--help")).stdout).toContain("harness lock");
    const { stdout, stderr, exitCode } = await harness("converge", "--time", "1s");
    expect(stdout).toMatch(/^PASSED/m);
    expect(exitCode, stderr).toBe(0);
    expect(statSync(join(folder, "user/harness-results/latest/report.html")).size).toBeGreaterThan(1_000);
  });

  test("`require` and `import` give the same functions and classes", async () => {
    writeFileSync(
      join(folder, "user/both.cjs"),
      `const required = require("holdfast");
const { assertHolds } = require("holdfast/assert");
import("holdfast").then(async (imported) => {
  const { code } = await imported.runLock({ wrokers: 1 }).catch((error) => error);
  // The CommonJS entry has its own copy of testRedis, because jest cannot require an ES module.
  const same = Object.keys(imported).every((key) => key === "testRedis" || imported[key] === required[key]);
  console.log(same, typeof required.runLock, typeof assertHolds, code);
});
`,
    );
    const { stdout, stderr } = await inFolder(process.execPath, "both.cjs");
    expect({ stdout, stderr }).toEqual({ stdout: "true function function UNKNOWN_OPTION", stderr: "" });
  });

  test("searches a CRDT in a program that is given on Node's command line", async () => {
    const program =
      'import { converge } from "holdfast"; console.log((await converge({ crdt: "or-set", schedules: 50, threads: 1 })).status);';
    const { stdout, stderr } = await inFolder(process.execPath, "--input-type=module", "-e", program);
    expect(stdout, stderr).toBe("passed");
  });

  test("has types that accept the init files and valid calls, and reject invalid calls, in strict ESM and CommonJS", async () => {
    const use = `
  const result = await runLock({ lock: ["set-nx", new URL("file:///my-lock.ts")], ttl: "15s", duration: 4_000, ack: "after" });
  assertHolds(result, "set-nx");
  const p99: number | null | undefined = result.arms[0]?.acquire.p99Ms;
  const crdts = (await converge({ crdt: "document", schedules: 10 })).crdts.map(({ name }) => name);
  // @ts-expect-error: there is no such option
  await runLock({ wrokers: 4 });
  // @ts-expect-error: nor such a choice
  await runLock({ ack: "never" });
  const error: UsageError = new UsageError("no");
  return { p99, crdts, error };`;
    const imports = `import { converge, runLock, UsageError } from "holdfast";\nimport { assertHolds } from "holdfast/assert";\n`;
    for (const name of ["typed.mts", "typed.cts"]) {
      writeFileSync(join(folder, "user", name), `${imports}export async function use() {${use}\n}\n`);
    }
    await init();
    const ofInit = ["harness.config.ts", "my-lock.ts", "my-crdt.ts", "my-replicas.ts"];
    expect(await compilerSays("typed.mts", "typed.cts", ...ofInit)).toBe("");
  });

  test("generates a lock and a CRDT with harness init that both pass", async () => {
    const { stdout } = await init();
    // ioredis is installed only as a dependency of holdfast, so init tells the user to add it.
    expect(stdout).toContain("npm i -D ioredis\n");
    const cost = ["--duration", "1s", "--rounds", "1", "--faults", "none", "--job-time", "5ms", "--quiet"];
    const lock = await harness("lock", "--lock", "./my-lock.ts", ...cost);
    expect(lock.stderr).toBe("");
    expect(lock.stdout).toContain("my-lock");
    expect(lock.exitCode).toBe(0);
    const crdt = await harness("converge", "--crdt", "./my-crdt.ts", "--schedules", "300", "--seed", "1");
    expect(crdt.stdout, crdt.stderr).toMatch(/^PASSED/m);
  });

  test.each([
    ["yjs", ["converge", "--crdt", "yjs", "--schedules", "1"]],
    ["@automerge/automerge", ["converge", "--crdt", "automerge", "--schedules", "1"]],
    ["loro-crdt", ["converge", "--crdt", "loro", "--schedules", "1"]],
    ["bullmq", ["lock", "--queue", "bullmq"]],
    ["redis-semaphore", ["lock", "--lock", "redis-semaphore"]],
  ])("exits with 69 and an install command when the optional package %s is needed but missing", async (name, args) => {
    const { stderr, exitCode } = await harness(...args);
    expect(stderr).toMatch(new RegExp(`npm install (--save-dev )?${name}`));
    expect(exitCode).toBe(69);
  });
});

/** Writes files into a new folder of the user's project, and returns functions that run Node and the CLI there. */
function nodeBeside(files: Record<string, string | Buffer>) {
  const cwd = mkdtempSync(join(folder, "user", "case-"));
  for (const [name, content] of Object.entries(files)) writeFileSync(join(cwd, name), content);
  const node = (...args: string[]) => execa(process.execPath, args, { cwd, reject: false, stdin: "ignore" });
  return { cwd, node, harness: (...args: string[]) => node("../node_modules/holdfast/bin/harness.js", ...args) };
}

describe("the installed CLI reads", () => {
  const json = '{ "lock": { "workers": 9 } }';
  test.each([
    ...["ts", "mts", "mjs"].map((ending) => [`harness.config.${ending}`, `export default ${json};`]),
    ...["js", "cjs", "cts"].map((ending) => [`harness.config.${ending}`, `module.exports = ${json};`]),
    ...["yaml", "yml"].map((ending) => [`harness.config.${ending}`, "lock:\n  workers: 9\n"]),
    ["harness.config.json", json],
    ["harness.config.jsonc", `// nine\n${json}`],
    ["harness.config.json5", "{ lock: { workers: 9, } }"],
    ["package.json", `{ "harness": ${json} }`],
  ])("the configuration in %s", async (name, text) => {
    const { stdout, stderr } = await nodeBeside({ [name]: text }).harness("lock", "--print-config");
    expect(stdout, stderr).toMatch(/workers\W+9\b/);
  });

  const faults = '[{ "name": "redis-pause", "at": "1s", "for": "1234ms" }]';
  test.each([
    ["faults.yaml", "faults:\n  - name: redis-pause\n    at: 1s\n    for: 1234ms\n"],
    ["faults.yml", "- redis-pause(at=1s, for=1234ms)\n"],
    ["faults.json", faults],
    ["faults.jsonc", `// one\n${faults}`],
    ["faults.json5", "[{ name: 'redis-pause', at: '1s', for: '1234ms', },]"],
  ])("the faults in %s", async (name, text) => {
    const { stdout, stderr } = await nodeBeside({ [name]: text }).harness(
      "lock",
      "--faults",
      name,
      "--dry-run",
      "--json",
    );
    expect(stderr).toBe("");
    expect(JSON.parse(stdout).rounds[0].faults).toMatchObject([{ name: "redis-pause", forMs: 1_234 }]);
  });

  test("shard folders in which the 'latest' symlink was replaced by a copy", async () => {
    const { cwd, harness } = nodeBeside({});
    for (const part of [1, 2]) {
      await harness(
        "converge",
        "--crdt",
        "or-set",
        "--schedules",
        "40",
        "--seed",
        "7",
        "--shard",
        `${part}/2`,
        "--out",
        `s${part}`,
      );
      const uploaded = join(cwd, "parts", `part-${part}`);
      for (const name of readdirSync(join(cwd, `s${part}`))) {
        cpSync(realpathSync(join(cwd, `s${part}`, name)), join(uploaded, name), { recursive: true });
      }
      expect(lstatSync(join(uploaded, "latest")).isDirectory()).toBe(true);
    }
    const { stdout, stderr, exitCode } = await harness("merge", "parts", "--json");
    expect(exitCode, stderr).toBe(0);
    expect(JSON.parse(stdout)).toMatchObject({
      crdts: [{ schedules: 40 }],
      shards: [{ shard: "1/2" }, { shard: "2/2" }],
    });
  });

  test("a counterexample that PowerShell saved as UTF-16", async () => {
    const stored = {
      schema: "harness.simulation-counterexample/1",
      simulation: "./a.sim.mjs",
      property: "a",
      seed: 1,
      faults: [],
    };
    const { harness } = nodeBeside({
      "a.sim.mjs": `import assert from "node:assert";
import { defineSimulation } from "holdfast";
export default defineSimulation(async () => assert.equal(1, 2, "one is not two"));`,
      "saved.json": Buffer.from(`\ufeff${JSON.stringify(stored)}\r\n`, "utf16le"),
    });
    const { stdout, stderr, exitCode } = await harness("replay", "saved.json");
    expect(stdout, stderr).toContain("one is not two");
    expect(exitCode).toBe(1);
  });
});

test("the package works from TypeScript compiled to CommonJS with node10 resolution, as in ts-jest", async () => {
  const { node } = nodeBeside({
    "use.ts": `import { testRedis, type TestRedis } from "holdfast";
import { assertHolds } from "holdfast/assert";
import type { redisFixture } from "holdfast/vitest";
import { Redis } from "ioredis";
export type Fixture = typeof redisFixture;
// @ts-expect-error: the types are not \`any\`
export const wrong = () => testRedis({ tls: "yes" });
testRedis({ server: "simulated", username: "app", password: "secret", tls: true }).then(async (redis: TestRedis) => {
  const client = new Redis(redis.url, { tls: redis.tls });
  console.log(await client.ping(), typeof assertHolds);
  client.disconnect();
  await redis.close();
});`,
  });
  const flags =
    "--module commonjs --moduleResolution node10 --ignoreDeprecations 6.0 --target es2021 --strict --skipLibCheck";
  const types = ["--typeRoots", resolve("node_modules/@types"), "--types", "node", "--ignoreConfig"];
  expect((await node(findTool("typescript/bin/tsc"), ...flags.split(" "), ...types, "use.ts")).stdout).toBe("");
  expect(await node("use.js")).toMatchObject({ stdout: "PONG function", stderr: "" });
});

test("every path that package.json exports exists in the build", () => {
  const { exports, bin, main, types, typesVersions } = JSON.parse(readFileSync("package.json", "utf8"));
  const paths = JSON.stringify({ exports, bin, main, types, typesVersions }).match(/dist\/[^"]+/g) ?? [];
  expect(paths.filter((path) => !existsSync(resolve(path)))).toEqual([]);
});
