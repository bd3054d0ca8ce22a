import { realpathSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { resolveFile } from "../../../../../harness/simulation/scene/resolve.ts";
import { findEmit } from "../../../../../harness/simulation/scene/tsconfig.ts";
import { writeProject } from "../../../../fixtures/locks/application/project.ts";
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

test.each([
  ["5.9.2", false],
  ["6.0.3", true],
])(
  "the simulator defaults esModuleInterop and strict as the project's TypeScript version does (%s: %s)",
  (version, isOn) => {
    const folder = writeProject({
      "node_modules/typescript/package.json": JSON.stringify({ version }),
      "tsconfig.json": '{ "compilerOptions": { "module": "commonjs" } }',
    });
    expect(findEmit(join(folder, "a.ts"))).toMatchObject({ esModuleInterop: isOn, strictNullChecks: isOn });
  },
);

test.each([
  ["app/a.ts", "source.ts"],
  ["app/a.js", "node_modules/shop/index.js"],
  ["app/excluded.ts", "node_modules/shop/index.js"],
])(
  "a `paths` alias in a referenced tsconfig applies only to the files that it includes (%s imports %s)",
  (from, file) => {
    const server = { include: ["app"], exclude: ["app/excluded.ts"], references: [{ path: "." }] };
    const folder = writeProject({
      "tsconfig.json": '{ "files": [], "references": [{ "path": "./missing" }, { "path": "./server.json" }] }',
      "server.json": JSON.stringify({ ...server, compilerOptions: { paths: { shop: ["./source.ts"] } } }),
      "source.ts": "",
      "node_modules/shop/index.js": "",
    });
    expect(resolveFile("shop", join(folder, from))).toBe(realpathSync(join(folder, file)));
  },
);
