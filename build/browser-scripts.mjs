import { writeFileSync } from "node:fs";
import { basename, join } from "node:path";

/** Compiles the scripts that HTML reports embed. package.json maps `#browser-scripts` to the resulting file. */
export async function bundleBrowserScripts(esbuild, { root, outdir }) {
  const { outputFiles } = await esbuild.build({
    absWorkingDir: root,
    entryPoints: ["copy", "readout", "timeline", "steps", "page"].map((name) => `reports/html/browser/${name}.ts`),
    outdir,
    write: false,
    bundle: true,
    minify: true,
    target: "es2020",
  });
  const scripts = Object.fromEntries(outputFiles.map(({ path, text }) => [basename(path, ".js"), text]));
  writeFileSync(join(outdir, "browser-scripts.json"), JSON.stringify(scripts));
}
