// @module-tag gate
// @module-tag build

import { Redis } from "ioredis";
import { expect, onTestFinished } from "vitest";
import { lockOptionTable } from "../../harness/commands/config/option-tables.ts";
import { makeLockRequest } from "../../harness/commands/lock/request.ts";
import { resolveOptions } from "../../harness/core/config/option.ts";
import { makeSupervisedTempFolder, startSupervisor } from "../../harness/core/supervisor/parent.ts";
import { startRunServers } from "../../harness/lock/run/run-servers.ts";
import { findRedis } from "../../harness/redis/find.ts";
import { test } from "../needs-redis.ts";
import { forbidNamespaces, harness } from "../support/sandbox.ts";
import { project } from "../support/simulations/project.ts";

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

// The guard does not log in for an inline command, so the worker's own socket stands for another local user.
const WORKER = `import { once } from "node:events";
import { connect } from "node:net";
import { Worker } from "bullmq";
import { Redis } from "ioredis";
const address = { host: process.env.REDIS_HOST, port: Number(process.env.REDIS_PORT) };
const stranger = connect(address);
stranger.write("DBSIZE\\r\\n");
const [reply] = await once(stranger, "data");
if (!String(reply).startsWith("-NOAUTH")) throw new Error("A stranger got " + reply);
stranger.destroy();
for (const protocol of [2, 3]) {
  const client = new Redis({ ...address, protocol, password: "from-docker-compose" });
  await client.dbsize();
  client.disconnect();
}
const send = ({ id }) => fetch("https://api.resend.com/emails", { method: "POST", headers: { "Idempotency-Key": id } });
new Worker("mail", async (job) => void (await send(job)), { connection: address });`;

test.for([
  ["stepped jobs", ["--only-faults", "redeliver"]],
  ["timed trials", ["--faults", "none"]],
])("without namespaces, the Redis of %s refuses a stranger, but not the program's clients", async ([, faults]) => {
  const cwd = project({ "worker.mjs": WORKER }, ["bullmq"]);
  const words = ["app", "--bullmq", "mail", "--workers", "1", ...faults, "--", "node", "worker.mjs"];
  const { exitCode, said } = await harness(words, cwd, forbidNamespaces());
  expect(exitCode, said).toBe(0);
});
