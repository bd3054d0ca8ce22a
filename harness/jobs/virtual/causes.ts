// Finds the likely cause of a failure, and the part of the timeline that shows it.

import type { Violation } from "../../search/properties.ts";
import { listMarks } from "../../service/record/events.ts";
import { takeInventory } from "../../service/virtual/inventory.ts";
import type { Service } from "../../service/virtual/service.ts";
import { appliedEffects } from "../judge/guarantee.ts";
import type { Failure } from "../result/explain.ts";
import { nsToMs } from "../trial/trial-testbed.ts";

/** The tolerance for comparing event times, which are rounded to whole ns, with timeline times, which are not. */
const ROUNDING_TOLERANCE_MS = 0.001;

/**
 * Returns the facts that distinguish one bug from another: a crash's source line, whether SIGTERM alone broke a job, or
 * the server that the fault hit. Fault names would not do, because one bug shows under many faults.
 */
export function findCauses(service: Service, { kind, property, trial }: Failure): string[] {
  const { scene } = service.place;
  const { struck } = scene.traffic;
  const events = listOrdinaryEvents(service);
  if (property === "no crash" && scene.firstCrash?.line) return [scene.firstCrash.line];
  if (events.length > 0) return events;
  if (kind === "twice" && trial.fault === "worker-terminate") return ["SIGTERM"];
  if (kind === "lost" || kind === "twice")
    return [...new Set(struck.map(({ name }) => (name === "worker-terminate" ? "SIGTERM" : "failure")))];
  return listFaultedServers(service);
}

const MAX_RECORDED_COMMANDS = 10_000;

/** Stores the executed Redis commands, to analyze them only when a verdict needs them. */
export function recordExecutedCommands({ place, recorder, executed }: Service): void {
  const { traffic } = place.scene;
  const { onExecuted } = traffic;
  traffic.onExecuted = (command, sender) => {
    onExecuted?.(command, sender);
    if (executed.length < MAX_RECORDED_COMMANDS) executed.push({ command, atNs: recorder.now() });
  };
}

/**
 * Lists the events that raced with a held step. A half-added job is one cause, whichever event gave a worker the time
 * to take it.
 */
export function listOrdinaryEvents({ place: { scene }, workers }: Service): string[] {
  return scene.traffic.struck.flatMap(({ meanwhile, at }) => {
    if (!meanwhile) return [];
    return workers.some(({ name }) => name === at.process) ? meanwhile : "producer";
  });
}

export function listFaultedServers({ place: { scene } }: Service): string[] {
  const { opened } = takeInventory(scene);
  const findServer = (command: string) => opened.find(({ kinds }) => kinds.has(command))?.server ?? "HTTP";
  return [...new Set(scene.traffic.struck.map(({ at }) => findServer(at.command)))];
}

/**
 * Chooses the part of the timeline that the report shows. It ends once the failure is certain, before Holdfast restarts
 * workers to diagnose it.
 */
export function findFailureTimeRange(service: Service, harm: Failure): Violation["span"] {
  const [unit] = harm.units;
  const { struck, struckAtMs } = service.place.scene.traffic;
  // A race at a held step loses or strands its job immediately. The jobs of the recovery check, minutes later, would
  // only distract.
  const isLostInRace = struck[0]?.meanwhile && (harm.kind === "lost" || harm.kind === "stuck data");
  const untilMs = isLostInRace ? struckAtMs[0]! + 1_000 + 2 * service.paceMs : findFailureEndMs(service, harm);
  if (!unit?.tick) return { fromMs: service.startedMs, untilMs };
  // Start the report's timeline at the fault or the failed cron run, to omit the successful runs before them.
  return { fromMs: Math.min(nsToMs(unit.offeredNs), ...struckAtMs), untilMs };
}

function findFailureEndMs({ recorder: { events }, clock }: Service, { kind, units, incidents }: Failure): number {
  const [incident] = incidents ?? [];
  // End the report's timeline at the violation, such as a crash. A failed `--check` is the exception, because it runs
  // long after the data went wrong.
  if (incident && incident.class !== "check failed") return nsToMs(incident.atNs) + ROUNDING_TOLERANCE_MS;
  if (kind === "twice") return nsToMs(appliedEffects(units[0]!).at(-1)!.atNs) + ROUNDING_TOLERANCE_MS;
  const [runsOn] = listMarks(events, "runs-on");
  if (runsOn && kind !== "slow") return nsToMs(runsOn.atNs) - ROUNDING_TOLERANCE_MS;
  const [attempt, retired] = [listMarks(events, "attempt")[0], listMarks(events, "retired")[0]];
  const end = kind === "lost" && retired && units[0]!.offeredNs < retired.atNs ? retired : attempt;
  // End the report's timeline slightly early, to hide the SIGTERM that Holdfast sends at this instant to restart the
  // workers.
  return end ? nsToMs(end.atNs) - ROUNDING_TOLERANCE_MS : clock.nowMs();
}
