// A Vitest reporter that renews the recorded costs of the files that passed.
import { existsSync, writeFileSync } from "node:fs";
import type { Reporter, TestModule } from "vitest/node";
import { tierOf } from "../tags.ts";
import { ASSUMED_WALL_S, COSTS_FILE, readCosts } from "./costs.ts";

export default class RecordCosts implements Reporter {
  onTestModuleEnd(file: TestModule): void {
    if (file.state() !== "passed") return;
    const { duration, collectDuration } = file.diagnostic();
    const costs = readCosts();
    costs[file.relativeModuleId] = [
      Math.round((duration + collectDuration) / 1_000),
      Math.round(file.meta().processorS),
    ];
    const lines = Object.entries(costs)
      .filter(([name, [wallS]]) => existsSync(name) && (tierOf(name) !== "quick" || wallS > ASSUMED_WALL_S.quick))
      .map(([name, cost]) => `  "${name}": [${cost.join(", ")}]`);
    writeFileSync(COSTS_FILE, `{\n${lines.sort().join(",\n")}\n}\n`);
  }
}
