import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { findEmit } from "../../../../../harness/simulation/scene/tsconfig.ts";
import { folderForTest } from "../../../../support/run-harness.ts";

test.each([
  ["./base", true],
  [["./base", "@tsconfig/not-installed"], true],
  ["./partial", true],
  ["@tsconfig/not-installed", false],
  ["./tsconfig.json", false],
])("a tsconfig.json that extends %j keeps the options of the files that exist", (base, experimentalDecorators) => {
  const folder = folderForTest();
  writeFileSync(join(folder, "partial.json"), '{ "extends": ["./missing", "./base.json"] }');
  writeFileSync(join(folder, "base.json"), '{ "compilerOptions": { "experimentalDecorators": true } }');
  writeFileSync(
    join(folder, "tsconfig.json"),
    `\ufeff{ "extends": ${JSON.stringify(base)}, "compilerOptions": { "module": "CommonJS" }, }`,
  );
  expect(findEmit(join(folder, "src/a.ts"))).toMatchObject({
    isCommonJs: true,
    esModuleInterop: false,
    experimentalDecorators,
  });
});
