import type { ArmFigures } from "./lock-schema.ts";

/** The smallest backlog growth that is not noise, in jobs and as a share of the arrivals. */
const MIN_BACKLOG_GROWTH = { jobs: 5, share: 0.05 } as const;

/** Whether jobs arrived faster than the workers began them. */
export function hasGrowingBacklog({ backlog }: Pick<ArmFigures, "backlog">): boolean {
  return (
    backlog !== undefined &&
    backlog.grewBy >= MIN_BACKLOG_GROWTH.jobs &&
    backlog.grewBy > MIN_BACKLOG_GROWTH.share * backlog.arrived
  );
}
