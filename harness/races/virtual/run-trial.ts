// Runs one test case in a simulation: starts the service, runs the scenario's setup, sends the requests, and stores the
// outcome for the caller to check.
import { type AddressInfo, createServer } from "node:net";
import { dirname } from "node:path";
import type { Sim } from "../../contracts/simulation.ts";
import { beginJournal, LARGE_TABLE_ROWS } from "../../postgres/journal.ts";
import type { AppPlan } from "../../service/plan.ts";
import { type Stubs, suggestStub } from "../../service/providers/stubs.ts";
import { loadScenarios, summarizeScenarios } from "../../service/scenario/load.ts";
import { ScenarioExecutor } from "../../service/scenario/player.ts";
import { DEFAULT_RUN_SETTINGS } from "../../service/scenario/testbed.ts";
import { parseTrial } from "../../service/scenario/trial.ts";
import { type AppPlace, loadBuiltFile } from "../../simulation/scene/app-driver.ts";
import { Loader } from "../../simulation/scene/loader.ts";
import { playTrial } from "../play.ts";
import type { SimulatedRunSettings } from "./runner.ts";
import { VirtualTestbed } from "./virtual-testbed.ts";

export async function runScenarioTrial(sim: Sim, plan: AppPlan, place: AppPlace): Promise<void> {
  const { scene, host, file } = place;
  const cwd = dirname(file);
  const scenarios = await loadScenarios(plan.scenario!, cwd, (path) => new Loader(host).start(path));
  const outlines = summarizeScenarios(scenarios);
  scene.scenarios = { outlines, guarantee: plan.guarantee, recoverWithinMs: plan.recoverWithinMs, assume: plan.assume };
  const trial = parseTrial(scene.order.schedule.trial, outlines);
  const hints = (scene.order.hints ?? DEFAULT_RUN_SETTINGS) as SimulatedRunSettings;
  const testbed = new VirtualTestbed(sim, scene, plan, hints);
  const player = new ScenarioExecutor(scenarios.get(trial.scenario)!, testbed, cwd);
  connectStubs(player.stubs, sim, place);
  if (hints.beginsJournal) await testbed.withDatabase((client) => client.query(beginJournal(LARGE_TABLE_ROWS)));
  await testbed.start(place);
  await player.setUp();
  await player.stubs.callBackAfter(testbed.awaitSetup);
  await testbed.beginTrial(hints.variant ?? 0);
  scene.outcome = await playTrial(player, trial, hints);
}

function connectStubs(stubs: Stubs, sim: Sim, { scene, host: loaderHost }: AppPlace): void {
  const { switchboard } = scene;
  switchboard.adviseStub = suggestStub;
  for (const host of Object.keys(stubs.services)) {
    if (!stubs.isMailHost(host)) {
      sim.service(host, (request) => stubs.answer(host, request));
      continue;
    }
    const { serveMail } = loadBuiltFile<typeof import("../../service/providers/mail/entry.ts")>(
      loaderHost,
      "harness/service/providers/mail/entry.js",
    );
    const server = createServer(serveMail(stubs.openMailbox(host))).listen(0);
    switchboard.addStub(host, (client) => switchboard.ownPorts.get((server.address() as AddressInfo).port)!(client));
  }
}
