// Runs schedules on the reference document, or on the given file. After the warm-up, and after every tenth of the
// schedules, it forces a garbage collection and records the heap size. Prints the sizes in MB. Requires --expose-gc.

import { loadAdapter } from "../../../harness/converge/adapter/load-adapter.ts";
import { profileApplication } from "../../../harness/converge/replicas/profile.ts";
import { ChunkRunner } from "../../../harness/converge/threads/replica-worker.ts";
import { resolveDistFile } from "../../../harness/core/folders.ts";

const schedules = Number(process.argv[2]);
const path = process.argv[3] ?? resolveDistFile("workloads/crdts/types/document.js");
const adapter = await loadAdapter({ name: "subject", path }, true);
if (adapter.application) adapter.application.profile = await profileApplication(adapter, undefined);
const runner = new ChunkRunner(adapter, { seed: 1, regions: 3, ops: 20, mode: "fuzz" });
const heaps: number[] = [];
let first = 0;
await run(schedules / 10);
note();
for (let part = 0; part < 10; part++) {
  await run(schedules / 10);
  note();
}
console.log(JSON.stringify(heaps));

async function run(count: number): Promise<void> {
  await runner.run({ first, stride: 1, count }, () => {});
  first += count;
}

function note(): void {
  (globalThis as { gc?: () => void }).gc!();
  heaps.push(process.memoryUsage().heapUsed / 2 ** 20);
}
