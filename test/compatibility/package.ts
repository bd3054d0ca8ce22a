import { fork } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { fileURLToPath } from "node:url";
import { execa } from "execa";

/** These tests know a package only as its users do: by what its package.json names. */

export const thisPackage = fileURLToPath(new URL("../..", import.meta.url));

/** Has the stored files of each release, in an archive that is named by its commit. */
export const RELEASES = fileURLToPath(new URL("releases", import.meta.url));

/** All names that any release has had. */
export const SURFACE = join(RELEASES, "surface.txt");

/** In the files of a release: has a run folder for each counterexample of a simulation. */
export const SIMULATED = "simulated";

/** In the files of a release: has a run folder for each counterexample that was found on warm processes. */
export const WARM = "warm";

/** In the files of a release: has a run folder for each failing application of `defineReplicas`. */
export const REPLICAS = "replicas";

/** In the files of a release: the run folders of a job that is delivered twice, of a crash at each step, and of a lock's benchmarks. */
export const REDELIVERY = "redelivery";
export const CRASH_STEPS = "app-crash-steps";
export const LOCK_BENCHMARKS = "lock-benchmarks";

/** In the files of a release: what `harness accept` wrote, and the arguments of the run that it accepts. */
export const KNOWN_FINDINGS = "known/harness.known.yaml";
export const KNOWN_RUN = "known/arguments.json";

/** In the files of a release: a run folder for each subject whose findings were accepted by their cause. */
export const KNOWN_CAUSES = "known-causes";

/** The runs whose report.html is also stored alone, in `pages`. */
export const PAGES = ["lock-virtual", "sweep"];

export const manifestOf = (root: string) => JSON.parse(readFileSync(join(root, "package.json"), "utf8"));

export const commandOf = (root: string): string => join(root, manifestOf(root).bin.harness);

/** Makes `project` a project that has the package at `root` installed. */
export function linkPackage(root: string, project: string): void {
  mkdirSync(join(project, "node_modules"), { recursive: true });
  writeFileSync(join(project, "package.json"), '{ "type": "module" }\n');
  symlinkSync(root, join(project, "node_modules/holdfast"));
  for (const name of ["bullmq", "ioredis", "pg", "vitest", "zod"])
    symlinkSync(join(root, "node_modules", name), join(project, "node_modules", name));
}

export const releases = readdirSync(RELEASES).flatMap((name) =>
  name.endsWith(".tar.gz") ? basename(name, ".tar.gz") : [],
);

/** A new project with the files of a release, and today's package installed. The caller removes it. */
export async function unpack(release: string): Promise<string> {
  const project = mkdtempSync(join(tmpdir(), `holdfast-${release}-`));
  await execa("tar", ["-xzf", join(RELEASES, `${release}.tar.gz`)], { cwd: project });
  linkPackage(thisPackage, project);
  return project;
}

export interface Ended {
  stdout: string;
  stderr: string;
  exitCode: number;
}

/** The command of a package, for one call after the other in the folder `cwd`. */
export function openCommand(root: string, cwd: string) {
  // The place by which `harness compare --run` knows a build of any version.
  const entry = join(root, "dist/harness/cli/bin.js");
  const child = fork(fileURLToPath(new URL("command-loop.mjs", import.meta.url)), [entry], { cwd, execArgv: [] });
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

/** Runs test files of a project with vitest. For each file: why each of its tests failed, or undefined if it passed. */
export async function failuresOfTests(cwd: string, files: readonly string[]) {
  const vitest = join(thisPackage, "node_modules/vitest/vitest.mjs");
  const config = fileURLToPath(new URL("linked-package.config.mjs", import.meta.url));
  const options = ["--maxWorkers", "1", "--no-isolate", "--reporter", "json", "--outputFile", "tests.json"];
  // The oldest emitted tests name no timeout, and vitest's 5 s must not decide them on a busy machine.
  await execa("node", [vitest, "run", "--config", config, "--testTimeout", "120000", ...options, ...files], {
    cwd,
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

/** The finding of a scenario is the rows that differ. The sentences around them may change between releases. */
export const differingRows = (message: string): string | undefined =>
  message.match(/^[+-] (?!answer)\w+: \w+=.*/gm)?.join(" ");

/** Unpacks each release that has stored `folder`. The caller removes the projects. */
export async function unpackThoseWith(folder: string): Promise<{ release: string; cwd: string }[]> {
  const projects = [];
  for (const release of releases) {
    const { stdout } = await execa("tar", ["-tzf", join(RELEASES, `${release}.tar.gz`)], { lines: true });
    if (stdout.includes(`./${folder}/`)) projects.push({ release, cwd: await unpack(release) });
  }
  if (projects.length === 0) throw new Error(`No release has stored ${folder}.`);
  return projects;
}
