// A process that simulates loads this file when it needs the trial of `harness app`.

import { dirname, resolve } from "node:path";
import { type AppPlan, findTimetable } from "../../../app/plan.ts";
import { runScenarioTrial } from "../../../app/scenario/virtual/run-trial.ts";
import { notVirtual } from "../../../app/virtual/refusal.ts";
import { chooseStartMs } from "../../../app/virtual/tick-faults.ts";
import { runVirtualTrial } from "../../../app/virtual/trial.ts";
import { fillSecretsIn } from "../../../core/config/secret-variables.ts";
import { remembered } from "../../../core/remembered.ts";
import type { AppDriver, AppInVirtualTime, AppPlace } from "../../../simulation/scene/app-driver.ts";
import { readPostgresSetup } from "../postgres.ts";
import { readVirtualPlan } from "./read-options.ts";

const plans = new Map<string, AppPlan>();

function readGiven(given: AppInVirtualTime, place: AppPlace): { plan: AppPlan; folder: string } {
  const { cwd = ".", ...options } = Object(given);
  const folder = resolve(dirname(place.file), String(cwd));
  const plan = remembered(plans, JSON.stringify(given), () => readVirtualPlan(fillSecretsIn(options), folder));
  return { plan, folder };
}

/** The clock of scheduled work starts shortly before a tick. */
function findStart(plan: AppPlan): { start?: Date } {
  const timetable = findTimetable(plan);
  return timetable ? { start: new Date(chooseStartMs(plan, timetable)) } : {};
}

export const simulateApp: AppDriver["simulateApp"] = (sim, given, place) => {
  const { plan, folder } = readGiven(given, place);
  if (plan.tests !== undefined) throw notVirtual("--tests");
  const runTrial = plan.scenario === undefined ? runVirtualTrial : runScenarioTrial;
  return runTrial(sim, plan, { ...place, file: resolve(folder, "package.json") });
};

export const defineApp: AppDriver["defineApp"] = ({ postgres, network: _, ...options }, place) => ({
  simulate: (sim) => simulateApp(sim, options, place),
  ...(options.due !== undefined && findStart(readGiven(options, place).plan)),
  ...(typeof postgres === "string" && { postgres: readPostgresSetup(postgres, dirname(place.file)) }),
});
