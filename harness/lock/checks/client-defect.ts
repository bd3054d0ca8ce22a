// Detects a defect of node-redis 5, so that the lock is not blamed for it. `simulation/node/redis-clients.ts` observes
// the defect.

import type { FindingClass } from "../../contracts/check.ts";
import type { SampleDetail } from "../../contracts/history.ts";
import type { FaultWindow } from "../../history/fault-windows.ts";
import { type AnnotatedEvent, type Anomaly, callsOf, workerName } from "./checker.ts";
import type { LockRound } from "./round.ts";

export const CLIENT_DEFECT_TAG = "hang: replies out of step";

export const CLIENT_DEFECT: FindingClass = {
  title: "A node-redis defect gave replies to the wrong commands after a connection reset",
  why: "The lock is not at fault. The client wrote a command to the closed socket, and still waited for its reply. On the next connection, each command gets the reply of a later one, and the newest command hangs.",
  fix: "Upgrade node-redis (6.4.0 does not have this defect), or pass `disableOfflineQueue: true` to createClient.",
  suspicion: true,
};

/**
 * Lists the periods in which a worker's client confused its replies, each with the jobs that the worker had during that
 * period.
 */
export function findConfusedClients(round: LockRound): Anomaly[] {
  const changes = round.index.samples.filter(({ detail }) => detail?.confusedClient !== undefined);
  return changes.flatMap((start): Anomaly[] => {
    const { confusedClient }: SampleDetail = start.detail ?? {};
    if (!confusedClient) return [];
    const isOfProcess = ({ worker, incarnation }: Pick<typeof start, "worker" | "incarnation">): boolean =>
      worker === start.worker && incarnation === start.incarnation;
    const endNs = changes.slice(changes.indexOf(start) + 1).find(isOfProcess)?.atNs ?? Number.POSITIVE_INFINITY;
    const executions = [...round.index.executions.values()].filter(
      (one) =>
        isOfProcess(one) &&
        callsOf(one).some(({ invoke, end }) => invoke && invoke.atNs < endNs && (end?.atNs ?? endNs) >= start.atNs),
    );
    const notes = (): AnnotatedEvent[] => [
      [
        round.faultsDuring({ startNs: 0, endNs: start.atNs }, start.worker).findLast(breaksConnection)?.injected,
        "a fault begins",
      ],
      [start, "out of step from here"],
      ...executions
        .flatMap(callsOf)
        .map(({ invoke, end }): AnnotatedEvent => [end ? undefined : invoke, "the call never returns"]),
    ];
    const message = (): string => `In ${workerName(start)}, ${confusedClient} lost track of its replies.`;
    return [{ tag: CLIENT_DEFECT_TAG, atNs: start.atNs, executions, message, notes }];
  });
}

const breaksConnection = ({ effects }: FaultWindow): boolean => Boolean(effects.link ?? effects.server);
