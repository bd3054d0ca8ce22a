import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { findEmit } from "../../../../../harness/simulation/scene/tsconfig.ts";
import { folderForTest } from "../../../../e2e/run-harness.ts";

test.each([
  ["./base", true],
  ["@tsconfig/not-installed", false],
  ["./tsconfig.json", false],
])("a tsconfig.json that extends %s keeps its own options", (base, experimentalDecorators) => {
  const folder = folderForTest();
  writeFileSync(join(folder, "base.json"), '{ "compilerOptions": { "experimentalDecorators": true } }');
  writeFileSync(
    join(folder, "tsconfig.json"),
    `\ufeff{ "extends": "${base}", "compilerOptions": { "module": "CommonJS" }, }`,
  );
  expect(findEmit(join(folder, "src/a.ts"))).toMatchObject({
    isCommonJs: true,
    esModuleInterop: false,
    experimentalDecorators,
  });
});
