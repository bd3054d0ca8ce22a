// Install the adjustable wall clock before importing anything else, so that no library can read the real one.
import { installWallClock } from "../../faults/wall-clock.ts";

const clock = installWallClock();
const { serveOrchestrator } = await import("./lock-worker.ts");
(await import("../../core/env-files.ts")).registerEnvFileSecrets(process.cwd());
serveOrchestrator(clock);
