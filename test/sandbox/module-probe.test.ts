// @module-tag gate
// @module-tag build

import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { probeModule } from "../../harness/commands/module-probe.ts";
import { isAlive } from "../../harness/core/supervisor/process-identity.ts";
import { childrenIn, startChildren } from "../support/daemons.ts";
import { folderForTest, until } from "../support/run-harness.ts";

const limits = { processorS: 2, waitMs: 60_000 };

function moduleOf(code: string): string {
  const path = join(folderForTest(), "module.mjs");
  writeFileSync(path, code);
  return path;
}

test("the time limit for loading a user's module counts CPU time, not wall-clock time", async () => {
  const waits = moduleOf("await new Promise((resolve) => setTimeout(resolve, 2_500));");
  const loops = moduleOf("for (;;) {}");
  expect(await Promise.all([waits, loops].map((path) => probeModule(path, { limits })))).toEqual([
    {},
    {
      cannotLoad: `${loops} never finishes loading: it has used 2 s of CPU time and is still running. Look for an infinite loop.`,
    },
  ]);
});

test.each(["mjs", "cjs"])(
  "a user's module may exceed the CPU time limit for loading as long as it keeps importing new %s files",
  async (ending) => {
    const parts = Array.from({ length: 6 }, (_, index) => `./part${index}.${ending}`);
    const path = moduleOf(parts.map((part) => `await import("${part}");`).join("\n"));
    const computes =
      "for (const start = process.cpuUsage(); Object.values(process.cpuUsage(start)).reduce((a, b) => a + b) < 300_000; );";
    for (const part of parts) writeFileSync(join(path, "..", part), computes);
    expect(await probeModule(path, { limits: { ...limits, processorS: 1 } })).toEqual({});
  },
);

test("an infinite loop in createLock hits the CPU time limit", async () => {
  const path = moduleOf("export function createLock() { for (;;) {} }");
  expect(await probeModule(path, { limits, lockOptions: {} })).toEqual({
    noLock: `createLock of ${path} does not return: it has used 2 s of CPU time and is still running. Look for an infinite loop`,
  });
});

test("a module that waits forever while loading is reported as hanging", async () => {
  const path = moduleOf("setInterval(() => {}, 1_000); await new Promise(() => {});");
  expect(await probeModule(path, { limits: { ...limits, waitMs: 1_000 } })).toEqual({
    cannotLoad:
      `${path} never finishes loading: after 1 s it was still waiting. ` +
      "Look for a top-level await that never resolves.",
  });
});

test("at most two user modules are test-loaded in child processes concurrently", async () => {
  const folder = folderForTest();
  // Each module keeps a marker file while it loads, and counts the markers to see how many are loading concurrently.
  const paths = Array.from({ length: 7 }, (_, index) => {
    const path = join(folder, `module-${index}.mjs`);
    writeFileSync(
      path,
      `import { readdirSync, rmSync, writeFileSync } from "node:fs";
       const mine = ${JSON.stringify(join(folder, `${index}.running`))};
       writeFileSync(mine, "");
       await new Promise((resolve) => setTimeout(resolve, 200));
       const running = readdirSync(${JSON.stringify(folder)}).filter((name) => name.endsWith(".running"));
       if (running.length > 2) writeFileSync(${JSON.stringify(join(folder, "many"))}, running.join());
       rmSync(mine);`,
    );
    return path;
  });
  expect(await Promise.all(paths.map((path) => probeModule(path)))).toEqual(paths.map(() => ({})));
  expect(existsSync(join(folder, "many"))).toBe(false);
});

test.runIf(process.platform === "linux")(
  "processes that a user's module starts while it is being test-loaded are killed afterwards",
  async () => {
    const file = join(folderForTest(), "children");
    expect(await probeModule(moduleOf(startChildren(file)))).toEqual({});
    const children = childrenIn(file);
    expect(children).toHaveLength(2);
    await until(() => !children.some((child) => isAlive(child)));
  },
);
