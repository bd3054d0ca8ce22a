// Install the adjustable wall clock before importing anything else, so that no library can read the real one.
import { keepHeapSmall, SMALL_HEAP_FLAG } from "../../core/garbage.ts";
import { installWallClock } from "../../faults/wall-clock.ts";

const clock = installWallClock();
// V8 resets this flag while it starts, so it takes effect only here.
if (process.execArgv.includes(SMALL_HEAP_FLAG)) keepHeapSmall(true);
const { serveOrchestrator } = await import("./lock-worker.ts");
(await import("../../core/env-files.ts")).registerEnvFileSecrets(process.cwd());
serveOrchestrator(clock);
