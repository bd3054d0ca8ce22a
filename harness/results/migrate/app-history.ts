// Converts event logs that were stored before version 0.3 to the current format, so that other modules need not know
// the old one.
import { z } from "zod";
import type { HistoryEvent } from "../../contracts/history.ts";
import type { FaultWindow } from "../../history/fault-windows.ts";
import { type AppEvent, isWork, type MarkDetail, type MarkName, parseEvents } from "../../service/record/events.ts";

type RecoveryCheck = MarkDetail<"attempt">;
type TrialKind = MarkDetail<"trials">["trials"][number];

/** The name under which these versions stored the step with the faults of `--faults`. */
const GIVEN_STEP = "trouble";

const stringListSchema = z.array(z.coerce.string()).catch([]);

const legacyStuckEventSchema = z.object({
  boundMs: z.number().optional(),
  longTimeoutMs: z.number().optional().catch(undefined),
  isSilent: z.boolean().catch(false),
  workers: stringListSchema,
  keys: stringListSchema,
  left: stringListSchema,
  jobs: z.coerce.boolean(),
});

/** Parses the stored events of one test, upgrading them if an older Holdfast version wrote them. */
export function readEvents(stored: readonly HistoryEvent[], faults: readonly FaultWindow[]): AppEvent[] {
  const events = parseEvents(stored.map(upgradeLegacyEvent));
  const [first] = events;
  if (!first) return [];
  const hasTrials = first.round === 1 || events.some(({ outcome }) => outcome === "trials");
  const added = [
    ...synthesizeBatchStartEvent(events),
    ...(hasTrials ? [] : synthesizeTrialEvents(stored, events, faults)),
  ];
  return added.length === 0 ? events : [...added, ...events].sort((a, b) => a.atNs - b.atNs);
}

/**
 * Converts an event to its current name. Older histories ended a stuck round with `gave-up`, and stored warnings as
 * round events.
 */
function upgradeLegacyEvent(event: HistoryEvent): HistoryEvent {
  if (event.op !== "round") return event;
  if (event.outcome === "warning") return { ...event, op: "worker" };
  return event.outcome === "gave-up" ? { ...event, outcome: "drained" } : event;
}

/** Adds the event for the start of a job batch, which version 0.1 did not record. */
function synthesizeBatchStartEvent(events: readonly AppEvent[]): AppEvent[] {
  const hasEnd = events.some(({ outcome }) => outcome === "load-end");
  if (!hasEnd || events.some(({ op, job }) => op === "arrive" && job === undefined)) return [];
  const { atNs, round, arm } = events[0]!;
  return [{ atNs, round, arm, worker: 0, op: "arrive", phase: "invoke", detail: {} }];
}

/**
 * Generates the events that logs before version 0.3 lack: one trial per fault, and one recovery check per `stuck` or
 * `retried` event.
 */
function synthesizeTrialEvents(
  stored: readonly HistoryEvent[],
  events: readonly AppEvent[],
  faults: readonly FaultWindow[],
): AppEvent[] {
  const find = (name: string) => stored.filter(({ op, outcome }) => op === "round" && outcome === name);
  const { round, arm, atNs: firstNs } = events[0]!;
  const mark = <Name extends MarkName>(atNs: number, outcome: Name, detail: MarkDetail<Name>) =>
    ({ atNs, round, arm, worker: 0, op: "round", phase: "info", outcome, detail }) as AppEvent;

  const [stuckMark] = find("stuck");
  const stuck = stuckMark && legacyStuckEventSchema.parse(stuckMark.detail ?? {});
  const healedNs = Math.max(0, ...faults.map(({ endNs }) => endNs));
  const resumedNs = events.find((event) => isWork(event) && event.atNs > healedNs)?.atNs;
  function makeAttempt(after: RecoveryCheck["after"], found: typeof stuck): RecoveryCheck {
    const probe = {
      offeredNs: healedNs,
      endNs: 0,
      resumedNs: found?.isSilent ? undefined : (resumedNs ?? healedNs),
      excusedMs: 0,
      silentWorkers: found?.workers.map(Number) ?? [],
      silentLocks: found?.keys ?? [],
    };
    const waiting = found?.left.length === 0 && found.jobs ? ["the program"] : (found?.left ?? []);
    return { after, probe: stuck || resumedNs ? probe : undefined, waiting };
  }

  const lastNs = stored.findLast(({ op }) => op === "round")?.atNs ?? firstNs;
  const boundMs = stuck?.boundMs ?? Number.MAX_SAFE_INTEGER;
  const healing = { healedNs, boundMs, longTimeoutMs: stuck?.longTimeoutMs, allowances: [] };
  const firstAttemptNs = stuckMark?.atNs ?? lastNs;
  return [
    mark(firstNs, "trials", { trials: inferTrials(events, faults) }),
    mark(find("healed")[0]?.atNs ?? lastNs, "healing", healing),
    mark(firstAttemptNs, "attempt", makeAttempt("healing", stuck)),
    ...find("retried").map(({ atNs, detail }) => {
      const after = detail?.by === "restarted" ? "new workers" : "an hour";
      return mark(Math.max(atNs, firstAttemptNs), "attempt", makeAttempt(after, detail?.hasHelped ? undefined : stuck));
    }),
  ];
}

function inferTrials(events: readonly AppEvent[], faults: readonly FaultWindow[]): TrialKind[] {
  const isDefault = events.some(
    (one) => one.op === "round" && one.outcome === "step" && one.detail.name !== GIVEN_STEP,
  );
  const losesWrites = isDefault && faults.some(({ effects }) => effects.takesKeys);
  const names = faults.length > 0 ? new Set(faults.map(({ name }) => name)) : [GIVEN_STEP];
  return [...names].map((fault) => ({ fault, graceful: fault === "worker-terminate", losesWrites }));
}
