import { listKeyCopies } from "../../redis/key-copies.ts";
import { explainFixedProcesses } from "../../service/fixed-clock.ts";
import { hasRole } from "../../service/queues/queues.ts";
import { lacksEffect } from "../judge/guarantee.ts";
import type { TimeControl } from "../trial/trial-testbed.ts";
import { listWorkerPids } from "./machine.ts";
import type { RealTestbed } from "./real-testbed.ts";

export function makeTimeControl({ plan, servers, workers, ledger }: RealTestbed): TimeControl {
  return {
    findObstacle: () =>
      servers.followsClock
        ? explainFixedProcesses(listWorkerPids({ plan, workers }))
        : "a fake clock requires libfaketime, and a private Redis without Sentinel or Cluster",
    advance: (ms) => servers.clock?.advance(ms),
    async listTtlsMs() {
      const keys = await listKeyCopies(servers.node.admin).then(
        (all) => [...all.values()],
        () => [],
      );
      return keys.flatMap(({ key, ttlMs }) => (hasRole("owns", String(key)) ? [] : ttlMs));
    },
    async listStoredPlaces() {
      const jobs = ledger()
        .filter(lacksEffect)
        .flatMap(({ name }) => name ?? []);
      const keys = servers.node.owned ? await servers.stored.listTraces(jobs).catch(() => ["Redis"]) : ["Redis"];
      return servers.isPostgresUsed ? [...keys, "PostgreSQL"] : keys;
    },
  };
}
