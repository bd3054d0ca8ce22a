import { realpathSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { resolveFile } from "../../../harness/simulation/scene/resolve.ts";
import { findEmit } from "../../../harness/simulation/scene/tsconfig.ts";
import { writeProject } from "../../fixtures/locks/application/project.ts";

test("a tsconfig.json has the options of its base, and is refused if that is missing", () => {
  const extending = (base) =>
    writeProject({
      "base.json": '{ "compilerOptions": { "experimentalDecorators": true } }',
      "tsconfig.json": `\ufeff{ "extends": "${base}", "compilerOptions": { "module": "CommonJS" }, }`,
    });
  expect(findEmit(join(extending("./base"), "src/a.ts"))).toMatchObject({
    isCommonJs: true,
    experimentalDecorators: true,
  });
  expect(() => findEmit(join(extending("@tsconfig/absent"), "a.ts"))).toThrow(/@tsconfig\/absent.*install the package/);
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
