// @module-tag long
// @module-tag build

// Tests the Docker files and `--runtime docker` without a container engine, which not every machine has.

import { randomBytes } from "node:crypto";
import { chmodSync, mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { execa } from "execa";
import { describe, expect, onTestFinished, test } from "vitest";
import { parse } from "yaml";
import { freePort } from "../../../harness/core/ports.ts";
import { findRedis } from "../../../harness/redis/find.ts";
import { lockResultSchema } from "../../../harness/results/lock-schema.ts";
import { bin, folderForTest, ROUNDS_ONLY, startHarness, until } from "../../support/run-harness.ts";

interface Compose {
  services: Record<string, { image: string; command?: string[]; environment?: { REDIS_CONF?: string } }>;
}
const compose = (file: string): Compose => parse(readFileSync(join("docker/compose", file), "utf8"));

test.each(["single", "replicated", "redlock"])(
  "Redis starts with each configuration in the Compose file %s.yaml",
  async (name) => {
    const redis = await findRedis();
    const confs = Object.values(compose(`${name}.yaml`).services).flatMap(
      ({ environment }) => environment?.REDIS_CONF ?? [],
    );
    const distinct = [...new Set(confs.map((conf) => conf.replaceAll(/node-\d/g, "127.0.0.1")))];
    for (const conf of distinct) {
      const folder = folderForTest();
      const file = join(folder, "redis.conf");
      const port = await freePort("127.0.0.1");
      writeFileSync(
        file,
        conf
          .replace(/^port .*$/m, `port ${port}`)
          .replace('"/data"', `"${folder}"`)
          .replace("bind 0.0.0.0", "bind 127.0.0.1"),
      );
      const server = execa(redis.server, [file], { env: redis.env, reject: false });
      onTestFinished(() => void server.kill("SIGKILL"));
      let log = "";
      server.stdout.on("data", (text) => {
        log += text;
      });
      await until(
        () => /Ready to accept connections|FATAL|Bad directive/.test(log) || server.nodeChildProcess.exitCode !== null,
      );
      expect(log).toMatch(/Ready to accept connections/);
    }
  },
);

describe("the CLI accepts the command in each Docker Compose file", () => {
  const commands = readdirSync("docker/compose").flatMap((file) =>
    Object.values(compose(file).services).flatMap(({ image, command }) =>
      image === "holdfast" && command ? [[file, command] as const] : [],
    ),
  );
  test.each(commands)("%s: harness %j", async (_, command) => {
    const check = command[0] === "agent" ? "--help" : "--dry-run";
    const { exitCode, stderr } = await startHarness([...command, check], folderForTest());
    expect(stderr).toBe("");
    expect(exitCode).toBe(0);
  });
});

test.runIf(process.platform === "linux")(
  "--runtime docker starts each Redis server in a container, injects faults through the engine, and cleans up",
  async () => {
    const cwd = folderForTest();
    const local = await findRedis();
    const engine = join(cwd, "engine");
    for (const folder of ["bin", "path"]) mkdirSync(join(engine, folder), { recursive: true });
    const variables = Object.entries(local.env).map(([key, value]) => `export ${key}='${value}'\n`);
    writeFileSync(join(engine, "bin/redis-server"), `#!/bin/sh\n${variables.join("")}exec '${local.server}' "$@"\n`);
    chmodSync(join(engine, "bin/redis-server"), 0o755);
    symlinkSync(resolve("test/fixtures/redis/fake-engine.sh"), join(engine, "path/docker"));
    const args = ["lock", "--runtime", "docker", "--topology", "replicated", "--rate", "600", "--duration", "2s"];
    const more = ["--rounds", "1", ROUNDS_ONLY, "--faults", "redis-pause(at=0.3s, for=0.2s)", "--seed", "7", "--json"];
    const run = await execa(process.execPath, [bin, ...args, ...more], {
      cwd,
      reject: false,
      env: {
        PATH: `${join(engine, "path")}:${process.env.PATH}`,
        FAKE_ENGINE: engine,
        XDG_CACHE_HOME: join(cwd, randomBytes(4).toString("hex")),
      },
    });
    const result = lockResultSchema.parse(JSON.parse(run.stdout));
    expect(result.environment.redis?.how).toBe("container");
    expect(result.faults.every(({ injectedAtMs, healedAtMs }) => injectedAtMs !== null && healedAtMs !== null)).toBe(
      true,
    );
    const calls = readFileSync(join(engine, "calls"), "utf8");
    // The two nodes, the queue and the witness each get a container. A run starts two such sets, so that rounds can
    // overlap.
    expect(calls.match(/^run .*--name holdfast-lock-.* --entrypoint redis-server \S+ \//gm)).toHaveLength(8);
    expect(calls).toMatch(/^kill --signal STOP holdfast-lock-/m);
    expect(
      readdirSync(engine)
        .filter((name) => name.endsWith(".pid"))
        .map((name) => isAlive(join(engine, name))),
    ).not.toContain(true);
  },
);

function isAlive(file: string): boolean {
  try {
    process.kill(Number(readFileSync(file, "utf8")), 0);
    return true;
  } catch {
    return false;
  }
}

test("--runtime docker tells the user to install Docker or Podman if neither is found", async () => {
  const cwd = folderForTest();
  const { exitCode, stderr } = await execa(process.execPath, [bin, "lock", "--runtime", "docker"], {
    cwd,
    reject: false,
    env: { PATH: cwd, XDG_CACHE_HOME: cwd },
  });
  expect(stderr).toContain("Install Docker or Podman");
  expect(exitCode).toBe(69);
});
