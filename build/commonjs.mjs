import { writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { pathToFileURL } from "node:url";

/** The files that must be real CommonJS, by their source. */
const COMMON_JS = {
  // Jest has its own `require`, which cannot load ES modules.
  "harness/test-redis/test-redis.ts": "harness/test-redis/test-redis",
  // The sandbox copies its guard, and preloads it into programs that may run on an older Node.
  "harness/sandbox/guard/preload.ts": "harness/sandbox/guard",
};

export function bundleCommonJs(esbuild, { root, outdir }) {
  return esbuild.build({
    absWorkingDir: root,
    entryPoints: Object.entries(COMMON_JS).map(([source, out]) => ({ in: source, out })),
    outdir,
    outExtension: { ".js": ".cjs" },
    bundle: true,
    platform: "node",
    format: "cjs",
    target: "node18",
    logLevel: "warning",
    define: { "import.meta.url": "moduleUrl" },
    banner: { js: '"use strict";\nconst moduleUrl = require("node:url").pathToFileURL(__filename).href;' },
  });
}

/** Node's own `require`, also within the sandbox of Jest. */
const NODES_REQUIRE = `const load = require("node:vm").runInThisContext("process").getBuiltinModule("module").createRequire(__filename);\n`;

/**
 * Writes `<entry>.cjs` beside a built ES module, and its types: what `require` gets is the same module, so that classes
 * and state exist once. It is loaded at the first use of an export other than `testRedis`.
 */
export async function writeCommonJs({ outdir, entry, names, types }) {
  const name = basename(entry);
  const getters = names.map((key) => {
    const module = key === "testRedis" ? 'require("../test-redis/test-redis.cjs")' : `load("./${name}.js")`;
    return `Object.defineProperty(exports, "${key}", { enumerable: true, get: () => ${module}.${key} });\n`;
  });
  writeFileSync(join(outdir, `${entry}.cjs`), `"use strict";\n\n${NODES_REQUIRE}\n${getters.join("")}`);
  if (!types) return;
  const module = await import(pathToFileURL(join(outdir, `${entry}.js`)).href);
  const from = `"./${name}.js", { with: { "resolution-mode": "import" } }`;
  const lines = Object.entries(module).flatMap(([key, value]) => [
    `export declare const ${key}: typeof import(${from}).${key};`,
    ...(isClass(value) ? [`export type ${key} = import(${from}).${key};`] : []),
  ]);
  const all = `export type * from "./${name}.js" with { "resolution-mode": "import" };`;
  writeFileSync(join(outdir, "types", `${entry}.d.cts`), `${[all, ...lines].join("\n")}\n`);
}

const isClass = (value) => typeof value === "function" && /^class\b/.test(Function.prototype.toString.call(value));
