import { Redis } from "ioredis";
import { expect, onTestFinished } from "vitest";
import { lockOptionTable, makeLockRequest } from "../../../harness/commands/lock/request.ts";
import { resolveOptions } from "../../../harness/core/config/option.ts";
import { makeSupervisedTempFolder, startSupervisor } from "../../../harness/core/supervisor/parent.ts";
import { startRunServers } from "../../../harness/lock/run/run-servers.ts";
import { findRedis } from "../../../harness/redis/find.ts";
import { test } from "../../needs-redis.ts";

test("a default lock run's servers refuse a client without the password", async () => {
  const runId = `redis-password-${process.pid}`;
  const supervisor = await startSupervisor({ runId });
  onTestFinished(() => supervisor.close());
  const context = { cwd: process.cwd(), argv: [], file: undefined };
  const { plan } = await makeLockRequest(resolveOptions(lockOptionTable, []), context);
  const servers = await startRunServers({
    plan,
    supervisor,
    runId,
    keyPrefix: "",
    externalServers: [],
    environment: { env: {}, smallDisk: false },
    redis: await findRedis({ supervisor }),
    temporaryFolder: makeSupervisedTempFolder(supervisor),
  });
  onTestFinished(() => servers.close());

  const nodes = [...servers.directNodes, servers.witnessNode, servers.queueNodes({ queueOn: "own" }).direct];
  for (const { host, port, password } of nodes) {
    const connect = (login: object) => new Redis({ host, port, protocol: 2, enableReadyCheck: false, ...login });
    const [stranger, own] = [connect({}), connect({ password })];
    onTestFinished(() => [stranger, own].forEach((client) => void client.disconnect()));
    await expect(stranger.dbsize()).rejects.toThrow("NOAUTH");
    expect(await own.dbsize()).toBe(0);
  }
});
