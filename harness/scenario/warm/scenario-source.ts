import { setTimeout as sleep } from "node:timers/promises";
import { importTypeScript } from "../../core/load-module.ts";
import { listOutlines, loadScenarios } from "../load.ts";
import type { ActionSource } from "./runner.ts";

const WATCH_MS = 2_000;
/** The setup's own background work must end before the checkpoint. It also lets a second pass, for times in whole seconds. */
const AFTER_SETUP_MS = 1_100;

/** The actions of a scenario file. Each deployment runs one setup. @throws UsageError */
export async function openScenarioFile(written: string, cwd: string): Promise<ActionSource> {
  const scenarios = await loadScenarios(written, cwd, importTypeScript);
  const outlines = listOutlines(scenarios);
  const first = outlines[0]!.name;
  return {
    watchMs: WATCH_MS,
    outlines,
    load: async (scenario = first) => scenarios.get(scenario)!,
    async setUp(deployment, scenario = first) {
      const { player, processes, data, signal, options } = deployment;
      await deployment.startService();
      await player.setUp().catch((error: Error) => {
        // A server may listen, and refuse everything because its start has failed.
        if (player.refusals.length > 0) error.message += processes.quoteOutput();
        throw error;
      });
      await player.standIns.callBackAfter(async () => {
        await processes.awaitRest();
        if (scenarios.get(scenario)!.setup)
          await sleep(options.plan.backgroundWithinMs ?? AFTER_SETUP_MS, undefined, { signal });
        await processes.awaitRest();
      });
      return new Map([[scenario, await data.makeCheckpoint()]]);
    },
  };
}
