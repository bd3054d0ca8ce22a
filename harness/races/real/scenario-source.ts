import { setTimeout as sleep } from "node:timers/promises";
import { importTypeScript } from "../../core/load-module.ts";
import { type LoadedScenario, loadScenarios, summarizeScenarios } from "../../service/scenario/load.ts";
import { ScenarioExecutor } from "../../service/scenario/player.ts";
import type { ActionSource } from "./runner.ts";

const BACKGROUND_WORK_WAIT_MS = 2_000;
/**
 * The wait for the setup's background work. It exceeds a second, so that the setup's timestamps differ from those of
 * the actions.
 */
const WAIT_AFTER_SETUP_MS = 1_100;

/**
 * Loads a scenario file for a run on real processes. A scenario whose setup sends requests gets its own instance of the
 * service.
 * @throws UsageError
 */
export async function openScenarioFile(written: string, cwd: string): Promise<ActionSource> {
  const scenarios = await loadScenarios(written, cwd, importTypeScript);
  const outlines = summarizeScenarios(scenarios);
  for (const outline of outlines.length > 1 ? outlines : [])
    outline.sharesStart = await canShareServiceInstance(scenarios.get(outline.name)!);
  const sharing = outlines.filter(({ sharesStart }) => sharesStart).map(({ name }) => name);
  const first = outlines[0]!.name;
  return {
    backgroundWindowMs: BACKGROUND_WORK_WAIT_MS,
    outlines,
    load: async (scenario = first) => scenarios.get(scenario)!,
    async setUp(deployment, scenario = first) {
      const { player, processes, data, signal, options } = deployment;
      await deployment.startService();
      await player.setUp().catch((error: Error) => {
        // Include the service's output: it may be listening but rejecting everything because its start-up failed.
        if (player.refusals.length > 0) error.message += processes.quoteOutput();
        throw error;
      });
      await player.stubs.callBackAfter(async () => {
        await processes.waitUntilIdle();
        if (scenarios.get(scenario)!.setup)
          await sleep(options.plan.backgroundWithinMs ?? WAIT_AFTER_SETUP_MS, undefined, { signal });
        await processes.waitUntilIdle();
      });
      const names = sharing.includes(scenario) ? sharing : [scenario];
      for (const name of names.filter((other) => other !== scenario)) {
        const guest = new ScenarioExecutor(scenarios.get(name)!, deployment.testbed, cwd);
        await guest.setUp();
        deployment.playersByScenario.set(name, guest);
      }
      const checkpoint = await data.makeCheckpoint();
      return new Map(names.map((name) => [name, checkpoint]));
    },
  };
}

/** Dry-runs the setup. A scenario can share processes with others if it sends no request there and has no stubs. */
async function canShareServiceInstance({ setup, services = {} }: LoadedScenario): Promise<boolean> {
  if (Object.keys(services).length > 0) return false;
  let onRequest = () => {};
  const hasSent = new Promise<false>((resolve) => (onRequest = () => resolve(false)));
  // Give the setup a client that never responds, so that the dry run stops at its first request.
  const client = () => () => new Promise<Response>(onRequest);
  const tryIt = async () => {
    await setup?.({ client, received: [] });
    return true;
  };
  return await Promise.race([hasSent, tryIt().catch(() => false)]);
}
