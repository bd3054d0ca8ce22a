import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import type { LockModule } from "../../../../harness/contracts/lock-adapter.ts";
import { packageRoot } from "../../../../harness/core/folders.ts";
import { npmLocks } from "../../../../workloads/locks/npm/registry.ts";
import { loadWorkload } from "../../../fixtures/workloads/load-workload.ts";

const { devDependencies } = JSON.parse(readFileSync(join(packageRoot(), "package.json"), "utf8")) as {
  devDependencies: Record<string, string>;
};

test.each(npmLocks)(
  "the lock adapter $name declares the same npm package as its registry entry",
  async ({ module, needsPackage }) => {
    const lockModule = await loadWorkload<LockModule>(module);
    const [library] = lockModule.packages ?? [];
    expect(`${library?.name}@${library?.version}`).toBe(needsPackage);
  },
);

test.each(npmLocks)(
  "the package version that the lock adapter $name requires is in devDependencies",
  ({ needsPackage = "" }) => {
    const at = needsPackage.lastIndexOf("@");
    const [name, version] = [needsPackage.slice(0, at), needsPackage.slice(at + 1)];
    const installed = Object.entries(devDependencies).map(([as, range]) =>
      range.startsWith("npm:") ? range.slice("npm:".length) : `${as}@${range}`,
    );
    expect(installed).toContain(`${name}@${version}`);
  },
);
