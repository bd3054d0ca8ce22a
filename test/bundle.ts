import { readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { build } from "esbuild";

/** The subpath imports of package.json do not apply below node_modules, where the bundle is written. */
const browserScripts = {
  name: "browser-scripts",
  setup({ onLoad }) {
    const built = JSON.stringify(resolve("dist/browser-scripts.json"));
    onLoad({ filter: /reports\/html\/script\.ts$/ }, ({ path }) => ({
      contents: readFileSync(path, "utf8").replace('"#browser-scripts"', built),
      loader: "ts",
    }));
  },
};

/**
 * Bundles a benchmark or soak program, and returns the bundle's path. The bundle is inside the checkout, so that its
 * imports resolve.
 */
export async function bundleProgram(entryPoint: string): Promise<string> {
  const name = entryPoint.replace(/^test\//, "").replace(/\.ts$/, ".mjs");
  const outfile = join(process.cwd(), "node_modules/.cache/holdfast-programs", name);
  await build({
    entryPoints: [entryPoint],
    outfile,
    bundle: true,
    plugins: [browserScripts],
    packages: "external",
    logLevel: "warning",
    platform: "node",
    format: "esm",
    target: "node26",
  });
  return outfile;
}
