import { fork } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { fileURLToPath } from "node:url";
import { execa } from "execa";
import { type Page, readPage } from "../documentation/page.ts";
import { findTool } from "../tools/find-tool.ts";

/** The compatibility tests access a package only as its users do: through the entry points in its package.json. */

export const thisPackage = fileURLToPath(new URL("../..", import.meta.url));

/** The folder that holds each release's stored files, in an archive named after the release's commit. */
export const RELEASES = fileURLToPath(new URL("releases", import.meta.url));

/** The release whose manual must keep working. */
export const LATEST_RELEASE = "cd0e824e3";

/** The folder in a release archive that holds the README, the tutorial and the guides. */
export const MANUAL = "manual";

/** The folder in a release archive that holds a run folder for each counterexample of a simulation. */
export const SIMULATED = "simulated";

/** The folder in a release archive that holds a run folder for each counterexample found with reused processes. */
export const WARM = "warm";

/** The folder in a release archive that holds a run folder for each failing `defineReplicas` application. */
export const REPLICAS = "replicas";

/** The run folders in a release archive for a redelivered job, a crash at each step, and a lock's benchmarks. */
export const REDELIVERY = "redelivery";
export const CRASH_STEPS = "app-crash-steps";
export const LOCK_BENCHMARKS = "lock-benchmarks";

/**
 * The run folder in a release archive for the worker test. It also holds the run's arguments and its accepted findings.
 */
export const WORKER_TEST = "worker-test";

/** The files in a release archive that hold the output of `harness accept`, and the arguments of the accepted run. */
export const KNOWN_FINDINGS = "known/harness.known.yaml";
export const KNOWN_RUN = "known/arguments.json";

/** In the files of a release: a run folder for each subject whose findings were accepted by their cause. */
export const KNOWN_CAUSES = "known-causes";

/** The runs whose report.html is also stored separately, in the `pages` folder. */
export const PAGES = ["lock-virtual", "sweep"];

export const manifestOf = (root: string) => JSON.parse(readFileSync(join(root, "package.json"), "utf8"));

export const commandOf = (root: string): string => join(root, manifestOf(root).bin.harness);

/** Installs the package at `root` into `project` as a link. */
export function linkPackage(root: string, project: string): void {
  mkdirSync(join(project, "node_modules"), { recursive: true });
  writeFileSync(join(project, "package.json"), '{ "type": "module" }\n');
  symlinkSync(root, join(project, "node_modules/holdfast"));
  // A stored schedule belongs to the libraries that the project had. test/tools keeps their versions.
  for (const name of ["bullmq", "ioredis"]) symlinkSync(findTool(name), join(project, "node_modules", name));
  for (const name of ["pg", "vitest", "zod"])
    symlinkSync(join(root, "node_modules", name), join(project, "node_modules", name));
}

export const releases = readdirSync(RELEASES).flatMap((name) =>
  name.endsWith(".tar.gz") ? basename(name, ".tar.gz") : [],
);

/**
 * The gate opens the results of every release, but runs only the latest one's commands and programs.
 * earlier-releases.test.ts runs the same tests on the others.
 */
const testsEarlierReleases = process.env.HOLDFAST_TEST_RELEASES === "earlier";
export const isTestedHere = (release: string): boolean => testsEarlierReleases !== (release === LATEST_RELEASE);

/**
 * Creates a temporary project with a release's stored files and the current package installed. The caller must remove
 * it.
 */
export async function unpack(release: string): Promise<string> {
  const project = mkdtempSync(join(tmpdir(), `holdfast-${release}-`));
  await execa("tar", ["-xzf", join(RELEASES, `${release}.tar.gz`)], { cwd: project });
  linkPackage(thisPackage, project);
  return project;
}

export const unpackEach = (names: readonly string[]) =>
  Promise.all(names.map(async (release) => ({ release, cwd: await unpack(release) })));

export interface Ended {
  stdout: string;
  stderr: string;
  exitCode: number;
}

/** Starts a process that runs a package's CLI in the folder `cwd`. Calls to it must be sequential. */
export function openCommand(root: string, cwd: string, env = {}) {
  const entry = join(root, "dist/harness/cli/bin.js");
  const child = fork(fileURLToPath(new URL("command-loop.mjs", import.meta.url)), [entry], {
    cwd,
    env: { ...process.env, ...env },
    execArgv: [],
  });
  const closed = once(child, "exit");
  return {
    async run(...args: string[]): Promise<Ended> {
      child.send(args);
      const died = closed.then(() => Promise.reject(new Error(`harness ${args.join(" ")} ended its process`)));
      return (await Promise.race([once(child, "message"), died]))[0];
    },
    async close(): Promise<void> {
      if (child.connected) child.disconnect();
      await closed;
    },
  };
}

/** The earlier releases have hundreds of short replays, where a sandbox for each would take most of the time. */
export const variablesFor = (release: string) => (release === LATEST_RELEASE ? {} : { HARNESS_SANDBOX: "false" });

/**
 * Runs a project's test files with vitest. For each file, returns every test's failure message, or undefined for a test
 * that passed.
 */
export async function failuresOfTests(cwd: string, files: readonly string[], env = {}) {
  const vitest = join(thisPackage, "node_modules/vitest/vitest.mjs");
  const config = fileURLToPath(new URL("linked-package.config.mjs", import.meta.url));
  const options = ["--maxWorkers", "1", "--no-isolate", "--reporter", "json", "--outputFile", "tests.json"];
  // The oldest emitted tests set no timeout, and vitest's default of 5 s could fail them on a busy machine.
  await execa("node", [vitest, "run", "--config", config, "--testTimeout", "120000", ...options, ...files], {
    cwd,
    env,
    reject: false,
  });
  const report: { testResults: { name: string; assertionResults: { failureMessages: string[] }[] }[] } = JSON.parse(
    readFileSync(join(cwd, "tests.json"), "utf8"),
  );
  return Object.fromEntries(
    report.testResults.map(({ name, assertionResults }) => [
      basename(name),
      assertionResults.map(({ failureMessages }) => failureMessages[0]),
    ]),
  );
}

/**
 * Extracts the differing rows, which identify a scenario's finding. The surrounding text may change between releases.
 */
export const differingRows = (message: string): string | undefined =>
  message.match(/^[+-] (?!answer)\w+: \w+=.*/gm)?.join(" ");

/** Unpacks each wanted release whose archive contains `folder`. The caller must remove the projects. */
export async function unpackThoseWith(
  folder: string,
  isWanted = (_release: string) => true,
): Promise<{ release: string; cwd: string }[]> {
  const projects = [];
  for (const release of releases.filter(isWanted)) {
    const { stdout } = await execa("tar", ["-tzf", join(RELEASES, `${release}.tar.gz`)], { lines: true });
    if (stdout.includes(`./${folder}/`)) projects.push({ release, cwd: await unpack(release) });
  }
  if (projects.length === 0) throw new Error(`No release has stored ${folder}.`);
  return projects;
}

/** Reads the pages of the latest release's manual. */
export async function readReleasedManual(): Promise<{ path: string; page: Page }[]> {
  const project = await unpack(LATEST_RELEASE);
  const paths = readdirSync(join(project, MANUAL), { recursive: true }).filter((path) => path.endsWith(".md"));
  const pages = paths.map((path) => ({ path, page: readPage(readFileSync(join(project, MANUAL, path), "utf8")) }));
  rmSync(project, { recursive: true });
  return pages;
}
