import type { ArmRound, Evidence } from "../contracts/check.ts";
import type { HistoryEvent } from "../contracts/history.ts";
import { duration } from "../core/words.ts";
import { type FaultWindow, faultWindows } from "../history/fault-windows.ts";
import { indexRound } from "../history/round-index.ts";
import type { SeenHold } from "./locks.ts";

/** Why a job was done twice. */
export interface Explained {
  class: string;
  message: string;
  evidence: readonly Evidence[];
  /** How well the cause is known. The report shows the job with the clearest cause. */
  clarity: number;
}

/** A fault, with the incarnation of the worker that it hit. The crash of a copy counts as a fault, too. */
export interface CopyFault extends FaultWindow {
  /** Undefined: the fault does not target a worker. */
  incarnation?: number | undefined;
  /** The end of a copy that ended by itself. */
  crash?: HistoryEvent;
}

export function copyFaults(armRound: ArmRound): CopyFault[] {
  const ofWorkers = armRound.events.filter(({ op }) => op === "worker");
  const incarnationAt = (worker: number | undefined, atNs: number) =>
    ofWorkers.findLast((one) => one.outcome === "started" && one.worker === worker && one.atNs <= atNs)?.incarnation;
  const faults = faultWindows(indexRound(armRound)).map((window) => ({
    ...window,
    incarnation: window.effects.worker === undefined ? undefined : incarnationAt(window.workers[0], window.startNs),
  }));
  const crashes = ofWorkers.flatMap((crash): CopyFault[] => {
    const { outcome, worker, incarnation, atNs } = crash;
    if (outcome !== "crashed") return [];
    const about = {
      id: `crash ${worker}.${incarnation}`,
      name: "crash",
      target: `worker:${worker}`,
      workers: [worker],
    };
    const rest = {
      nodes: [],
      isAimedAtNode: false,
      params: {},
      effects: { worker: "killed" },
      plannedAtMs: null,
    } as const;
    return [{ ...about, ...rest, incarnation, crash, injected: crash, startNs: atNs, endNs: atNs }];
  });
  return [...faults, ...crashes].sort((a, b) => a.startNs - b.startNs);
}

/** Whether the fault hit this incarnation of the worker. */
export const targets = (window: CopyFault, { worker, incarnation }: Pick<HistoryEvent, "worker" | "incarnation">) =>
  window.workers.includes(worker) && (window.incarnation ?? incarnation) === incarnation;
export const who = ({ worker }: Pick<HistoryEvent, "worker">) => (worker === 0 ? "a copy" : `worker ${worker}`);
export function classOfFault({ effects }: FaultWindow): string {
  if (effects.worker === "stopped") return "worker stood still";
  if (effects.worker !== undefined) return "worker ended";
  return effects.server === undefined ? "connection lost" : "Redis away";
}

/** A fault as a part of a sentence: `the test paused worker 1 for 31 s`. */
export function whatHappened({ effects, target, startNs, endNs, crash, params }: CopyFault): string {
  if (crash) return howEnded(crash);
  const lasted = duration(endNs - startNs);
  const worker = target.replace("worker:", "worker ");
  if (effects.worker === "stopped") return `the test paused ${worker} for ${lasted}`;
  if (effects.worker === "killed") return `the test killed ${worker}`;
  if (effects.worker !== undefined) return `the test told ${worker} to end`;
  if (effects.server !== undefined) return `the test stopped Redis for ${lasted}`;
  if (effects.holdsReplies) return `the test held back replies to ${params.command ?? "commands"} for ${lasted}`;
  return "the test interrupted connections to Redis";
}

/** The end of a copy as a part of a sentence. */
export function howEnded({ worker, outcome, detail }: HistoryEvent): string {
  if (outcome === "killed") return `the test killed worker ${worker}`;
  if (outcome === "stopping") return `the test told worker ${worker} to end`;
  return `worker ${worker} ended by itself${exitText(detail)}`;
}

/** How a process ended, in parentheses. */
export function exitText({ code, signal }: HistoryEvent["detail"] = {}): string {
  if (typeof signal === "string") return ` (${signal})`;
  return typeof code === "number" ? ` (exit code ${code})` : "";
}

/** The events of one case, in the order of time. A grant also has the end of its lease. */
export function evidenceOf(
  effects: readonly HistoryEvent[],
  holds: readonly SeenHold[],
  windows: readonly FaultWindow[],
  others: readonly Evidence[] = [],
): Evidence[] {
  const ofHolds = [...new Set(holds)].flatMap(({ grant, release, leaseEndNs }): Evidence[] => [
    { ...grant, promiseEndsAtNs: Number.isFinite(leaseEndNs) ? Math.round(leaseEndNs) : undefined },
    ...(release
      ? [
          {
            ...release,
            note: release.worker === grant.worker ? undefined : `deletes the lock of worker ${grant.worker}`,
          },
        ]
      : []),
  ]);
  const ofFaults = windows.flatMap(({ injected, healed }) => [injected, healed].filter((event) => event !== undefined));
  const last = effects.at(-1);
  return [
    ...ofHolds,
    ...ofFaults,
    ...others,
    ...effects.slice(0, -1),
    ...(last ? [{ ...last, note: "the same job again" }] : []),
  ].sort((a, b) => a.atNs - b.atNs);
}
