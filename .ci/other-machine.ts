// Runs tests under other conditions than this machine's, and as an ordinary user if this is root.
//   other-machine.ts mac [ARGUMENT...]
//     `npm test` with one loopback address and a linked temporary folder, as on macOS
//   other-machine.ts
//     the tests that look for Redis, with one on the PATH only if this machine has none
import { execFileSync, spawnSync } from "node:child_process";
import {
  chmodSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { findRedis } from "../harness/redis/find.ts";
import { linkProgramsWithoutRedis } from "../test/fixtures/redis/programs-without-redis.ts";
import { alone, canBeAlone } from "../test/support/loopback-namespace.ts";

const [mode, ...testArguments] = process.argv.slice(2);
const NOBODY = 65_534;
const isRoot = process.getuid?.() === 0;
const folder = mkdtempSync(join(tmpdir(), "holdfast-other-"));
chmodSync(folder, 0o755);

/** The programs of the PATH, and a redis-server only if there was none. */
async function otherPrograms(): Promise<{ programs: string; redis: string }> {
  const programs = join(folder, "programs");
  linkProgramsWithoutRedis(programs);
  // Fetched anew: the other user may not read a copy of this one.
  const cache = join(folder, "cache");
  const { how, server, env } = await findRedis({ cache });
  if (how === "path") return { programs, redis: "without an installed Redis" };
  if (isRoot) execFileSync("chown", ["-R", `${NOBODY}:${NOBODY}`, cache]);
  const variables = Object.entries(env).map(([name, value]) => `${name}='${value}'`);
  const script = `#!/bin/sh\n${variables.join(" ")} exec '${server}' "$@"\n`;
  writeFileSync(join(programs, "redis-server"), script, { mode: 0o755 });
  return { programs, redis: "with a redis-server on the PATH" };
}

try {
  const { programs, redis } = await otherPrograms();
  const home = join(folder, "home");
  mkdirSync(home);
  // Another user may not be allowed into this checkout. Linked, a copy costs no room.
  const copy = join(folder, "checkout");
  execFileSync("sh", ["-c", 'cp -al . "$0" 2>/dev/null || { rm -rf "$0"; cp -a . "$0"; }', copy]);
  chmodSync(copy, 0o755);
  // The tests write these caches, and must not change the linked files.
  for (const cache of [".experimental-vitest-cache", ".cache", ".vite"])
    rmSync(join(copy, "node_modules", cache), { recursive: true, force: true });
  if (isRoot) execFileSync("find", [home, copy, "-type", "d", "-exec", "chown", `${NOBODY}:${NOBODY}`, "{}", "+"]);
  const asUser = isRoot ? ["setpriv", `--reuid=${NOBODY}`, `--regid=${NOBODY}`, "--clear-groups"] : [];
  const spawn = ([program, ...args]: readonly string[], variables: NodeJS.ProcessEnv) => {
    const env = { ...process.env, HOME: home, XDG_CACHE_HOME: "", HOLDFAST_SKIP_BUILD: "1", ...variables };
    if (spawnSync(program!, args, { cwd: copy, env, stdio: "inherit" }).status !== 0) process.exitCode = 1;
  };
  const run = (files: readonly string[], ...args: string[]) => {
    // Vitest silently ignores files that do not exist.
    for (const file of files) if (!existsSync(file)) throw new Error(`There is no test ${file}.`);
    spawn([...asUser, process.execPath, "node_modules/vitest/vitest.mjs", "run", ...files, ...args], {
      PATH: programs,
      TMPDIR: "",
    });
  };
  if (mode === "mac") {
    const network = canBeAlone() ? alone : [];
    if (network.length === 0)
      console.log("This machine allows no network namespace, so it keeps its loopback addresses.");
    const link = join(folder, "tmp");
    symlinkSync(tmpdir(), link);
    spawn([...network, ...asUser, "npm", "test", "--", ...testArguments], {
      PATH: `${programs}:${process.env.PATH}`,
      TMPDIR: link,
    });
  } else {
    console.log(`${redis}${isRoot ? ", as another user" : ""}`);
    run([
      "test/results/store.test.ts",
      "test/core/folders.test.ts",
      "test/lock/worker/lock-worker.test.ts",
      "test/redis/private-installation.test.ts",
    ]);
    const file = "test/cli/arguments-and-exit-codes.test.ts";
    const titles = ["an --out folder that cannot be created", "failures to write output"];
    // Vitest passes if a filter selects no test.
    for (const title of titles)
      if (!readFileSync(file, "utf8").includes(title)) throw new Error(`${file} has no test "${title}".`);
    run([file], "-t", titles.join("|"));
  }
} finally {
  rmSync(folder, { recursive: true, force: true });
}
