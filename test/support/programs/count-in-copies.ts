// Calls `createLock` of each given file twice in each of four simulated processes. Prints a line for each file, with
// what the calls returned.

import { loadModulesPerSimulatedProcess } from "../../../harness/lock/virtual/load-copies.ts";
import { prepareThread } from "../../../harness/simulation/node/replace-globals.ts";
import { currentSimulation, setSimulation } from "../../../harness/simulation/time/current-simulation.ts";
import { VirtualProcess, VirtualTime } from "../../../harness/simulation/time/virtual-time.ts";

async function count(lock: string, job: string): Promise<unknown[]> {
  const { time } = currentSimulation();
  const workers = await loadModulesPerSimulatedProcess({ lock, job, workers: 2 });
  const counts: unknown[] = [];
  for (const start of [...workers, ...workers]) {
    const run = async () => {
      const { createLock } = await start();
      for (const atNs of [1e9, 2e9]) time.at(atNs, async () => counts.push(await createLock(undefined as never)));
    };
    time.at(0, run, new VirtualProcess("worker", time));
  }
  await time.run();
  return counts;
}

await prepareThread();
const [job, ...locks] = process.argv.slice(2);
for (const lock of locks) {
  const simulation = { ...currentSimulation(), time: new VirtualTime() };
  setSimulation(simulation);
  const counts = await count(lock, job!).catch(String);
  console.log(JSON.stringify({ counts, isRestored: currentSimulation() === simulation }));
}
