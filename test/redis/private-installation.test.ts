// @module-tag long
// @module-tag build

import { execFileSync, spawn } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { beforeEach, describe, expect, it, onTestFinished } from "vitest";
import { killProcessGroup } from "../../harness/core/supervisor/process-identity.ts";
import { findRedis } from "../../harness/redis/find.ts";
import { thisMachine } from "../../harness/redis/find-system.ts";
import { hasApt } from "../../harness/redis/private-copy.ts";
import { linkProgramsWithoutRedis } from "../fixtures/redis/programs-without-redis.ts";

let folder: string;
let cache: string;
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "redis-find-"));
  cache = join(folder, "cache");
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
});

/** Describes this machine with the Redis programs removed from its PATH. */
function withoutRedis(env: NodeJS.ProcessEnv = {}) {
  const programs = join(folder, "programs");
  if (!existsSync(programs)) linkProgramsWithoutRedis(programs);
  const machine = thisMachine();
  return { ...machine, env: { ...machine.env, PATH: programs, HARNESS_REDIS_BIN: "", ...env } };
}

const copies = () => (existsSync(join(cache, "redis")) ? readdirSync(join(cache, "redis")) : []);

async function until(fact: () => boolean): Promise<void> {
  while (!fact()) await new Promise((resolve) => setTimeout(resolve, 10));
}

describe.runIf(hasApt(thisMachine()))("a private Redis installation made from apt packages", () => {
  it("has a working server and tools, and is reused from the cache", async () => {
    const system = withoutRedis();
    const lines: string[] = [];
    const made = await findRedis({ system, cache, onProgress: (line) => lines.push(line) });
    expect(made.how).toBe("private copy made now");
    expect(lines[0]).toContain(`into ${cache} (first run only)`);
    for (const program of [made.server, made.cli, made.benchmark]) {
      const output = execFileSync(program!, ["--version"], { env: { ...process.env, ...made.env }, encoding: "utf8" });
      expect(output).toContain(made.version);
    }
    expect(await findRedis({ system, cache })).toEqual({ ...made, how: "private copy" });
    expect(copies()).toHaveLength(1);
  });

  it("works without apt package lists, and does not modify the system's lists", async () => {
    const lists = join(folder, "lists");
    mkdirSync(lists);
    writeFileSync(join(folder, "apt.conf"), `Dir::State::lists "${lists}";\n`);
    const system = withoutRedis({ APT_CONFIG: join(folder, "apt.conf") });
    expect((await findRedis({ system, cache })).how).toBe("private copy made now");
    expect(readdirSync(lists).filter((name) => name.includes("Packages"))).toEqual([]);
    expect(copies()).toHaveLength(1);
  });

  it("is never left half-installed after a kill, and the next run removes its temporary files", async () => {
    const fixture = join(import.meta.dirname, "../fixtures/redis/find.ts");
    const child = spawn(process.execPath, [fixture], {
      env: withoutRedis({ HOLDFAST_CACHE: cache }).env,
      stdio: "ignore",
      detached: true,
    });
    const pieces = () => copies().filter((name) => name.includes(".making-"));
    const packages = () => pieces().some((name) => existsSync(join(cache, "redis", name, "packages")));
    await until(() => packages() || child.exitCode !== null);
    // Kill the whole process group, because no supervisor is here to stop apt-get.
    killProcessGroup(child);
    await until(() => child.exitCode !== null || child.signalCode !== null);
    if (pieces().length > 0) expect(copies()).toEqual(pieces());

    expect((await findRedis({ system: withoutRedis(), cache })).version).toMatch(/^\d+\.\d+/);
    expect(pieces()).toEqual([]);
  });
});
