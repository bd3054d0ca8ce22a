// A Vitest reporter that renews the recorded costs of the files that passed.
import { existsSync, writeFileSync } from "node:fs";
import { availableParallelism, loadavg } from "node:os";
import type { Reporter, TestModule } from "vitest/node";
import { tierOf } from "../tags.ts";
import { ASSUMED_WALL_S, COSTS_FILE, expectedWallS, readCosts } from "./costs.ts";

/** The tests alone keep a few processes waiting for each core. */
const MAX_LOAD_PER_CORE = 5;

export default class RecordCosts implements Reporter {
  onTestModuleEnd(file: TestModule): void {
    if (file.state() !== "passed") return;
    const costs = readCosts();
    const { duration, collectDuration } = file.diagnostic();
    const isOverloaded = loadavg()[0] > MAX_LOAD_PER_CORE * availableParallelism();
    const earlierWallS = costs[file.relativeModuleId]?.[0] ?? null;
    const wallS = isOverloaded ? earlierWallS : Math.round((duration + collectDuration) / 1_000);
    costs[file.relativeModuleId] = [wallS, Math.round(file.meta().processorS)];
    const isWorthRecording = (name: string) =>
      existsSync(name) && (tierOf(name) !== "quick" || expectedWallS(name, costs) > ASSUMED_WALL_S.quick);
    const lines = Object.keys(costs)
      .filter(isWorthRecording)
      .map((name) => `  "${name}": ${JSON.stringify(costs[name])}`);
    writeFileSync(COSTS_FILE, `{\n${lines.sort().join(",\n")}\n}\n`);
  }
}
