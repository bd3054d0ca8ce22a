// The driver of `harness app --virtual`, which simulation processes load on demand.

import { dirname, resolve } from "node:path";
import { expandSecretPlaceholders } from "../../../core/config/secret-variables.ts";
import { chooseStartMs } from "../../../jobs/virtual/tick-faults.ts";
import { runVirtualTrial } from "../../../jobs/virtual/trial.ts";
import { runScenarioTrial } from "../../../races/virtual/run-trial.ts";
import { requireHarmless } from "../../../service/assumptions.ts";
import { type AppPlan, findTimetable } from "../../../service/plan.ts";
import { notVirtual } from "../../../service/virtual/refusal.ts";
import type { AppDriver, AppInVirtualTime, AppPlace } from "../../../simulation/scene/app-driver.ts";
import { rejectUnusableEffectsPlaceholder } from "../contradictions.ts";
import type { AppRunMode } from "../modes.ts";
import { readPostgresSetup } from "../postgres.ts";
import { parseServiceOptions } from "./read-options.ts";

const services = new Map<string, { plan: AppPlan; mode: AppRunMode }>();

function readGiven(given: AppInVirtualTime, place: AppPlace): { plan: AppPlan; mode: AppRunMode; folder: string } {
  const { cwd = ".", ...options } = Object(given);
  const folder = resolve(dirname(place.file), String(cwd));
  const read = () => parseServiceOptions(expandSecretPlaceholders(options), folder, { isVirtual: true });
  return { ...services.getOrInsertComputed(JSON.stringify(given), read), folder };
}

/** For a cron job, starts the virtual clock shortly before the job is due. */
function findStart(plan: AppPlan): { start?: Date } {
  const timetable = findTimetable(plan);
  return timetable ? { start: new Date(chooseStartMs(plan, timetable)) } : {};
}

/** A call that the simulation refused may be an effect in production, even if the program ignores the error. */
function doubtMissingServers(plan: AppPlan, { switchboard, remarks }: AppPlace["scene"]): void {
  for (const address of switchboard.listMissingServers()) {
    const doubt = `The program sent a request to ${address}, which does not exist in the simulation. Give it a stub, or the address {effects}.`;
    remarks.untested = [...(remarks.untested ?? []), ...requireHarmless(plan, address, doubt)];
  }
}

const runTrialOf: AppDriver["simulateApp"] = async (sim, given, place) => {
  const { plan, folder } = readGiven(given, place);
  if (plan.tests !== undefined) throw notVirtual("--tests");
  const runTrial = plan.scenario === undefined ? runVirtualTrial : runScenarioTrial;
  await runTrial(sim, plan, { ...place, file: resolve(folder, "package.json") });
  doubtMissingServers(plan, place.scene);
};

export const simulateApp: AppDriver["simulateApp"] = (sim, given, place) => {
  const { plan, mode } = readGiven(given, place);
  rejectUnusableEffectsPlaceholder(plan, mode);
  return runTrialOf(sim, given, place);
};

/**
 * Defines the simulation of a service from its stored options. It does not validate the `{effects}` placeholder: new
 * runs have already done so, and old counterexamples with an empty one must still replay.
 */
export const defineApp: AppDriver["defineApp"] = ({ postgres, network: _, ...options }, place) => ({
  simulate: (sim) => runTrialOf(sim, options, place),
  ...(options.due !== undefined && findStart(readGiven(options, place).plan)),
  ...(typeof postgres === "string" && { postgres: readPostgresSetup(postgres, dirname(place.file)) }),
});
