// Finds the likely cause of a failure, and the part of the timeline that shows it.

import { listMarks } from "../../program/record/events.ts";
import { takeInventory } from "../../program/virtual/inventory.ts";
import type { Service } from "../../program/virtual/service.ts";
import type { Violation } from "../../search/properties.ts";
import { realEffects } from "../judge/guarantee.ts";
import type { JudgedHarm } from "../judge/judge.ts";
import type { SeenIncident } from "../record/incidents.ts";
import { nsToMs } from "../trial/testbed.ts";

type Harm = JudgedHarm<SeenIncident>;

/** An event's time is rounded to whole ns, and that of its entry in the timeline is not. */
const ROUNDING_MS = 0.001;

/**
 * One mistake shows under many faults, so the faults do not tell two mistakes apart. These facts do: the line of a crash, whether a job
 * was harmed by a mere SIGTERM, and otherwise the server at whose command the fault struck.
 */
export function findCauses(service: Service, { kind, property, trial }: Harm): string[] {
  const { scene } = service.place;
  const { struck } = scene.traffic;
  if (property === "no crash" && scene.firstCrash?.line) return [scene.firstCrash.line];
  if (kind === "twice" && trial.fault === "worker-terminate") return ["SIGTERM"];
  if (kind === "lost" || kind === "twice")
    return [...new Set(struck.map(({ name }) => (name === "worker-terminate" ? "SIGTERM" : "failure")))];
  return listStruckServers(service);
}

export function listStruckServers({ place: { scene } }: Service): string[] {
  const { opened } = takeInventory(scene);
  const findServer = (command: string) => opened.find(({ kinds }) => kinds.has(command))?.server ?? "HTTP";
  return [...new Set(scene.traffic.struck.map(({ at }) => findServer(at.command)))];
}

/** The time range to show for a failure. It ends once the failure is certain, before our diagnostic restarts. */
export function findSpan(service: Service, harm: Harm): Violation["span"] {
  const [unit] = harm.units;
  const untilMs = findEndMs(service, harm);
  if (!unit?.tick) return { fromMs: service.startedMs, untilMs };
  // Skip the successful ticks before the fault.
  return { fromMs: Math.min(nsToMs(unit.offeredNs), ...service.place.scene.traffic.struckAtMs), untilMs };
}

function findEndMs({ recorder: { events }, clock }: Service, { kind, units, incidents }: Harm): number {
  const [incident] = incidents ?? [];
  // A failed `--check` runs last, so its time does not mark the failure.
  if (incident && incident.class !== "check failed") return nsToMs(incident.atNs) + ROUNDING_MS;
  if (kind === "twice") return nsToMs(realEffects(units[0]!).at(-1)!.atNs) + ROUNDING_MS;
  const [runsOn] = listMarks(events, "runs-on");
  if (runsOn && kind !== "slow") return nsToMs(runsOn.atNs) - ROUNDING_MS;
  const [attempt, retired] = [listMarks(events, "attempt")[0], listMarks(events, "retired")[0]];
  const end = kind === "lost" && retired && units[0]!.offeredNs < retired.atNs ? retired : attempt;
  // End just before the mark, to leave out the SIGTERM that we send at that instant.
  return end ? nsToMs(end.atNs) - ROUNDING_MS : clock.nowMs();
}
