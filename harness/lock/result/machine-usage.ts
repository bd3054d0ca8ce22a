import type { HistoryEvent, SampleDetail } from "../../contracts/history.ts";
import type { RoundIndex } from "../../history/round-index.ts";
import type { MachineUsage } from "../../results/lock-schema.ts";
import { sum } from "../../statistics/sums.ts";

/** How busy the machine and the workers were. Undefined: the round did not record it. */
export function readMachineUsage({ milestones, samples }: RoundIndex): MachineUsage | undefined {
  const detail = milestones.get("load-end")?.detail;
  if (detail === undefined) return undefined;
  const loopShares = [...Map.groupBy(samples, ({ worker }) => worker).values()].map((own) => {
    const activeMs = addUp(own, "loopActiveMs");
    return activeMs === 0 ? 0 : activeMs / (activeMs + addUp(own, "loopIdleMs"));
  });
  return {
    busyShare: typeof detail.busyShare === "number" ? detail.busyShare : undefined,
    workerBusyShare: Math.max(0, ...loopShares),
    workerCpuMs: addUp(samples, "cpuMs"),
  };
}

const addUp = (samples: readonly HistoryEvent[], field: keyof SampleDetail): number =>
  sum(samples, ({ detail }) => Number(detail?.[field] ?? 0));
