import { setTimeout as sleep } from "node:timers/promises";
import { importTypeScript } from "../../core/load-module.ts";
import { listOutlines, loadScenarios, type Scenario } from "../load.ts";
import { Player } from "../play/player.ts";
import type { ActionSource } from "./runner.ts";

const BACKGROUND_WINDOW_MS = 2_000;
/** The setup's own background work must end before the checkpoint. It also lets a second pass, for times in whole seconds. */
const AFTER_SETUP_MS = 1_100;

/** The actions of a scenario file. Each setup that sends a request gets its own deployment. @throws UsageError */
export async function openScenarioFile(written: string, cwd: string): Promise<ActionSource> {
  const scenarios = await loadScenarios(written, cwd, importTypeScript);
  const outlines = listOutlines(scenarios);
  for (const outline of outlines.length > 1 ? outlines : [])
    outline.sharesStart = await canShareDeployment(scenarios.get(outline.name)!);
  const sharing = outlines.filter(({ sharesStart }) => sharesStart).map(({ name }) => name);
  const first = outlines[0]!.name;
  return {
    backgroundWindowMs: BACKGROUND_WINDOW_MS,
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
      await player.stubs.callBackAfter(async () => {
        await processes.waitUntilIdle();
        if (scenarios.get(scenario)!.setup)
          await sleep(options.plan.backgroundWithinMs ?? AFTER_SETUP_MS, undefined, { signal });
        await processes.waitUntilIdle();
      });
      const names = sharing.includes(scenario) ? sharing : [scenario];
      for (const name of names.filter((other) => other !== scenario)) {
        const guest = new Player(scenarios.get(name)!, deployment.testbed, cwd);
        await guest.setUp();
        deployment.playersByScenario.set(name, guest);
      }
      const checkpoint = await data.makeCheckpoint();
      return new Map(names.map((name) => [name, checkpoint]));
    },
  };
}

/** Tries the setup with clients that reach nobody. True: it needs no service, and the scenario has no stand-ins. */
async function canShareDeployment({ setup, services = {} }: Scenario): Promise<boolean> {
  if (Object.keys(services).length > 0) return false;
  let onRequest = () => {};
  const hasSent = new Promise<false>((resolve) => (onRequest = () => resolve(false)));
  // The request is never answered, so the setup goes no further.
  const client = () => () => new Promise<Response>(onRequest);
  const tryIt = async () => {
    await setup?.({ client, received: [] });
    return true;
  };
  return await Promise.race([hasSent, tryIt().catch(() => false)]);
}
