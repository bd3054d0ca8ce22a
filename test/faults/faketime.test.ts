// @module-tag gate
// @module-tag build

import { rmSync } from "node:fs";
import { dirname } from "node:path";
import { execa } from "execa";
import { expect, onTestFinished, test } from "vitest";
import { prepareFaketime } from "../../harness/redis/faketime.ts";
import { findRedis } from "../../harness/redis/find.ts";
import { thisMachine } from "../../harness/redis/find-system.ts";
import { MovedClock } from "../../harness/service/moved-clock.ts";

// Debian links Redis against jemalloc, which deadlocks with libfaketime.
test.runIf(process.platform === "linux")(
  "a program linked with jemalloc starts under libfaketime without deadlocking",
  async () => {
    const supervisor = { ownFolder() {}, disownFolder() {} };
    const clock = new MovedClock(await prepareFaketime({ supervisor, system: thisMachine() }));
    onTestFinished(() => rmSync(dirname(clock.library), { recursive: true }));
    clock.set(Date.UTC(2040, 5));
    const redis = await findRedis();
    const env = clock.applyTo({ ...process.env, ...redis.env });
    const run = (...command) => execa(command[0], command.slice(1), { env, timeout: 60_000, killSignal: "SIGKILL" });
    expect((await run(redis.server, "--version")).stdout).toContain("malloc=");
    expect((await run("date", "+%Y")).stdout).toBe("2040");
  },
);
