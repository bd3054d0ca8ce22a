// Runs the tests that depend on the machine the other way round: with a Redis on the PATH where there was none, or without
// one; and as another user, if this is root.
import { execFileSync, spawnSync } from "node:child_process";
import { chmodSync, chownSync, existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { findRedis } from "../harness/redis/find.ts";
import { linkProgramsWithoutRedis } from "../test/fixtures/redis/programs-without-redis.ts";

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
  // Vitest writes its cache of modules there, so the other user needs one of its own.
  const modules = join(copy, "node_modules/.experimental-vitest-cache");
  rmSync(modules, { recursive: true, force: true });
  mkdirSync(modules);
  if (isRoot) for (const own of [home, modules]) chownSync(own, NOBODY, NOBODY);
  const [program = "env", ...words] = isRoot
    ? ["setpriv", `--reuid=${NOBODY}`, `--regid=${NOBODY}`, "--clear-groups"]
    : [];
  console.log(`${redis}${isRoot ? ", as another user" : ""}`);
  const run = (files: readonly string[], ...args: string[]) => {
    // Vitest runs the files that are there, and says nothing of the others.
    for (const file of files) if (!existsSync(file)) throw new Error(`There is no test ${file}.`);
    const vitest = ["node_modules/vitest/vitest.mjs", "run", "--configLoader", "runner", ...files, ...args];
    const { status } = spawnSync(program, [...words, process.execPath, ...vitest], {
      cwd: copy,
      env: { ...process.env, PATH: programs, HOME: home, XDG_CACHE_HOME: "", TMPDIR: "", HOLDFAST_SKIP_BUILD: "1" },
      stdio: "inherit",
    });
    if (status !== 0) process.exitCode = 1;
  };
  run([
    "test/unit/harness/results/store.test.ts",
    "test/unit/harness/core/folders.test.ts",
    "test/long/redis-find.test.ts",
  ]);
  run(["test/gate/cli.test.ts"], "-t", "nothing can be made|could not be written");
} finally {
  rmSync(folder, { recursive: true, force: true });
}
