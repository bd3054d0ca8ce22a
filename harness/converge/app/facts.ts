// What the report says about an application besides its failures.
import type { SometimesKey } from "../world/coverage.ts";
import { REGION_IDS } from "../world/region.ts";
import type { World } from "../world/world.ts";
import { nameReplica } from "./devices.ts";
import type { Scene } from "./scene.ts";

export function describeApplication({ adapter, hasServer, fifo, causal, survivesDuplicates }: World) {
  const { definition, actions, losesMessages } = adapter.application!;
  const { check, save, receive, maxClockSkewMs, syncChangesView, network } = definition;
  const sometimes: (SometimesKey | false)[] = [
    !hasServer && survivesDuplicates && "duplicateLate",
    !hasServer && !fifo && !causal && "outOfOrder",
  ];
  const leftOut = [
    !save && "restarts (add save and load)",
    !check && "views on which all agree, but which are wrong or lack a concurrent change (add check)",
    hasServer && "restarts of the server",
    receive && !losesMessages && network?.survivesLoss === undefined && "lost messages (add sync)",
    maxClockSkewMs !== undefined && `clocks that differ by more than ${maxClockSkewMs} ms (maxClockSkewMs)`,
    syncChangesView && "what a sync does to the view of the only writer (syncChangesView)",
  ];
  return {
    actions,
    regionIds: Array.from({ length: REGION_IDS.length + 1 }, (_, index) => nameReplica(index, hasServer)),
    sometimes: sometimes.filter((key) => key !== false),
    leftOut: leftOut.filter((text) => typeof text === "string"),
    switchedOff: [],
  };
}

const FAULTS = ["clock", "loss", "duplicate", "reordering", "overlap", "restart"];

/** The actions and faults that a schedule has not had. Its failure cannot be caused by them. */
export const listUnused = ({ used, devices }: Scene): string[] =>
  [...FAULTS, ...devices.application.actions.map((name) => `${name}()`)].filter((name) => !used.has(name));
