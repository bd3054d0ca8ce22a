import { existsSync } from "node:fs";
import { describe, expect, it } from "vitest";
import { crdtRegistry } from "../../../workloads/crdts/registry.ts";

describe("the registry of CRDTs", () => {
  it("has unique names, and every entry's module exists", () => {
    expect(new Set(crdtRegistry.map(({ name }) => name)).size).toBe(crdtRegistry.length);
    for (const { module } of crdtRegistry) {
      expect(existsSync(new URL(`../../../workloads/${module}.ts`, import.meta.url)), module).toBe(true);
    }
  });
});
