import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { execa } from "execa";
import { expect, test, vi } from "vitest";
import { startServerProcess } from "../../harness/redis/server-process.ts";
import { folderForTest } from "../support/run-harness.ts";

test("pausing a Redis container that runs in a virtual machine ignores an unrelated host process with the same PID", async () => {
  const folder = folderForTest();
  const engine = join(folder, "engine");
  const script = `#!/bin/sh
case "$*" in
  run*) while [ -e "$0" ]; do sleep 0.05; done ;;
  inspect*) echo ${process.pid} ;;
  *KILL*) rm "$0" ;;
esac`;
  writeFileSync(engine, script, { mode: 0o755 });
  const supervisor = {
    runId: "test",
    execa,
    own: vi.fn(),
    disown: vi.fn(),
    ownCommand: vi.fn(),
    disownCommand: vi.fn(),
  };
  const redis = { container: { engine, image: "redis", network: "published" } };
  const server = startServerProcess({
    redis,
    supervisor,
    args: [],
    folder,
    port: 1,
    logFile: join(folder, "log"),
    env: {},
  });
  await expect(server.signal("SIGSTOP")).resolves.toBeUndefined();
  await server.signal("SIGKILL");
  expect(server.alive).toBe(false);
});
