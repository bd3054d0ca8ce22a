// Importing this module gives a test file one Redis server, which is emptied before each test.
import { mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Redis } from "ioredis";
import { afterAll, beforeAll, beforeEach, onTestFinished } from "vitest";
import type { FaultParameters, PlannedFault } from "../../harness/contracts/fault.ts";
import { type Supervisor, startSupervisor } from "../../harness/core/supervisor/parent.ts";
import type { ProcessFaultDefinition, SystemUnderTest } from "../../harness/faults/fault.ts";
import { withDefaults } from "../../harness/faults/plan-language/parse.ts";
import { faultNamed } from "../../harness/faults/registry.ts";
import { findRedis } from "../../harness/redis/find.ts";
import type { RedisInstallation } from "../../harness/redis/find-system.ts";
import { startTopology } from "../../harness/redis/topologies/registry.ts";
import type { RunningTopology } from "../../harness/redis/topologies/topology.ts";

export let supervisor: Supervisor;
export let redis: RedisInstallation;
export let folder: string;
export let single: RunningTopology;
export let client: Redis;
export let reader: Redis;

export const connect = ({ host, port }: { host: string; port: number }) => {
  const connected = new Redis({ host, port, retryStrategy: () => 50, maxRetriesPerRequest: null });
  connected.on("error", () => {});
  return connected;
};

beforeAll(async () => {
  supervisor = await startSupervisor({ runId: `redis-faults-${process.pid}` });
  folder = mkdtempSync(join(tmpdir(), "holdfast-faults-"));
  supervisor.ownFolder(folder);
  redis = await findRedis({ supervisor });
  single = await startTopology.single({ redis, supervisor, folder });
  [client, reader] = [connect(single.nodes[0]!.direct), connect(single.nodes[0]!.direct)];
});
afterAll(async () => {
  client?.disconnect();
  reader?.disconnect();
  await supervisor?.close();
});
beforeEach(() => single.reset());

export const place = ({ nodes }: RunningTopology) => ({ host: "127.0.0.1", port: nodes[0]!.direct.port });

export const systemOf = (
  topology: RunningTopology,
  network: SystemUnderTest["network"] = undefined,
): SystemUnderTest => ({
  nodes: topology.nodes,
  topology,
  workers: [],
  network,
});

/**
 * Injects a fault. It is healed by the end of the test at the latest, so that one failing test does not cause others to
 * fail.
 */
export async function inject(
  name: string,
  parameters: FaultParameters = {},
  forMs = 60_000,
  on = systemOf(single),
  target = "node:1",
): Promise<{ heal(): Promise<void> }> {
  const definition = faultNamed(name) as ProcessFaultDefinition;
  const fault: PlannedFault = {
    id: "f1",
    name,
    targets: [target],
    parameters: withDefaults(definition, parameters),
    forMs,
    trigger: { kind: "at", atMs: 0 },
  };
  const injection = await definition.inject(on, fault);
  let healing: Promise<void> | undefined;
  const heal = () => {
    healing ??= (async () => void (await injection.heal?.()))();
    return healing;
  };
  onTestFinished(heal);
  return { heal };
}

/** Resolves with a command's reply or error message, or with "no answer" if neither arrives within `withinMs`. */
export async function fate(command: Promise<unknown>, withinMs = 150): Promise<string> {
  const nothing = new Promise<string>((resolve) => setTimeout(() => resolve("no answer"), withinMs));
  return Promise.race([command.then(String, (error: Error) => error.message), nothing]);
}

export const hold = () => client.set("lock:a", "token", "PX", 10_000, "NX");
