import type { ClosingSchedule } from "../schedule/schedule.ts";
import type { SituationKey } from "../world/coverage.ts";
import { REGION_IDS } from "../world/region.ts";
import type { World } from "../world/world.ts";
import { type Application, canRestartReplicas, findResizingActions } from "./application.ts";
import { canMissBacklog } from "./backlog.ts";
import { getReplicaId } from "./devices.ts";
import type { ScheduleExecution } from "./execution.ts";
import { describeMissingApis } from "./missing-apis.ts";
import { BACKLOG_CHANGES } from "./steps.ts";
import { canTestWrongClock } from "./wrong-clock.ts";

export function summarizeAppForReport({ adapter, hasServer, capabilities }: World) {
  const { fifo, causal, survivesDuplicates } = capabilities;
  const { definition, actions, losesMessages, profile } = adapter.application!;
  const { check, checkAtRest, saveServer, restoreServer, receive, maxClockSkewMs, syncChangesView, network } =
    definition;
  const { maxBacklog = BACKLOG_CHANGES } = definition;
  const sometimes: (SituationKey | false)[] = [
    !hasServer && survivesDuplicates && "duplicateLate",
    !hasServer && !fifo && !causal && "outOfOrder",
  ];
  const { add, remove } = findResizingActions(adapter.application!);
  const hasRemovals = maxBacklog > 0 && add !== undefined && remove !== undefined;
  const closingSchedules: (ClosingSchedule | false)[] = [
    canTestWrongClock(adapter.application!) && "wrong clock",
    maxBacklog > 0 && "backlog",
    hasRemovals && canMissBacklog(adapter.application!) && "removals",
  ];
  const leftOut = [
    !canRestartReplicas(adapter.application!) && `restarts (${explainNoRestarts(adapter.application!)})`,
    !check && !checkAtRest && "your own invariants on converged views (add check or checkAtRest)",
    hasServer && !saveServer && "restarts of the server (add saveServer and loadServer)",
    saveServer && !restoreServer && "a server that is restored from a backup (add restoreServer)",
    hasServer && !network?.repeatsRequests && "duplicated requests (network.repeatsRequests)",
    receive && !losesMessages && network?.survivesLoss === undefined && "lost messages (add sync)",
    maxClockSkewMs !== undefined && `clocks that differ by more than ${maxClockSkewMs} ms (maxClockSkewMs)`,
    definition.maxOfflineMs !== undefined &&
      `a replica that is offline for more than ${definition.maxOfflineMs} ms (maxOfflineMs)`,
    maxBacklog < BACKLOG_CHANGES && `a backlog of more than ${maxBacklog} changes (maxBacklog)`,
    syncChangesView && "whether a sync changes the only writer's view (syncChangesView)",
  ];
  return {
    actions,
    settledActions: [...(profile?.visibleActions ?? []), ...(definition.invisibleActions ?? [])],
    regionIds: Array.from({ length: REGION_IDS.length + 1 }, (_, index) => getReplicaId(index, { adapter, hasServer })),
    sometimes: sometimes.filter((key) => key !== false),
    leftOut: leftOut.filter((text) => typeof text === "string"),
    closingSchedules: closingSchedules.filter((name) => name !== false),
    forbidsBacklog: maxBacklog === 0,
    switchedOff: [],
    ...describeMissingApis(profile?.missingApis ?? []),
  };
}

function explainNoRestarts({ definition }: Application): string {
  if (!definition.environment) return "add save and load";
  return definition.restarts === false
    ? "restarts: false"
    : "no action's effect was kept in storage; add restarts: true";
}

const COMMON_FAULT_NAMES = ["clock", "loss", "duplicate", "reordering", "overlap", "restart", "absence"];

/** Lists the actions, faults and races that did not occur in a schedule, and so cannot have caused its failure. */
export function listUnusedActionsAndFaults({ used, writers, hasActedWhileBusy, devices }: ScheduleExecution): string[] {
  const { actions, definition } = devices.application;
  const declared = [
    definition.environment && "offline",
    definition.saveServer && "server restart",
    definition.restoreServer && "restore",
    definition.network?.repeatsRequests && "repeated request",
    writers.size < 2 && "a second writer",
    !hasActedWhileBusy && "an action during a sync",
  ].filter((name) => typeof name === "string");
  return [...COMMON_FAULT_NAMES, ...declared, ...actions.map((name) => `${name}()`)].filter((name) => !used.has(name));
}
