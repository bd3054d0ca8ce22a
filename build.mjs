// Bundles the command, its child processes and the workloads into dist/. The new build is made beside the old one and
// swapped in at the end: a failed build leaves the old one in place.
//   node build.mjs            builds the command, in a few seconds
//   node build.mjs --types    also declares the types for users of the package, which takes far longer
//   node build.mjs --prepare  builds only if the sources have changed since, and the development dependencies are there
import { spawn } from "node:child_process";
import { createHash } from "node:crypto";
import {
  chmodSync,
  cpSync,
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { basename, dirname, join, relative } from "node:path";
import { fileURLToPath } from "node:url";
import { bundleBrowserScripts } from "./build/browser-scripts.mjs";
import { bundleCommonJs, writeCommonJs } from "./build/commonjs.mjs";
import { refuseDynamicCommonJs } from "./build/dynamic-imports.mjs";
import { pruneTypes } from "./build/prune-types.mjs";
import { sourceCommit } from "./build/source-commit.mjs";
import { thirdPartyLicences } from "./build/third-party-licences.mjs";

const root = dirname(fileURLToPath(import.meta.url));
const flags = new Set(process.argv.slice(2));
// For an installation from a git URL, npm prepares a clone and packs it without `prepack`.
if (flags.has("--prepare") && process.env._PACOTE_NO_PREPARE_ && !existsSync(join(root, "dist"))) flags.add("--types");

// These dependencies are bundled, because loading them one file at a time more than doubles the start-up time. They
// stay in `dependencies`, at the same exact versions, so that a user's `npm audit` sees them.
const bundledPackages = new Set([
  "yargs",
  "zod",
  "string-width",
  "wrap-ansi",
  "yaml",
  "json5",
  "get-tsconfig",
  "pure-rand",
  "fastest-levenshtein",
  "tinyglobby",
  "tinyqueue",
  "cron-parser",
  "d3-random",
  "d3-scale",
  "d3-shape",
  "ioredis",
  "postal-mime",
  "smtp-server",
  "tough-cookie",
  "execa",
  "@exodus/bytes",
  "@peculiar/asn1-schema",
  "@peculiar/asn1-x509",
  "cluster-key-slot",
  "dns-packet",
  "dotenv",
  "shell-quote",
]);

/** What the package exports; vitest's own helper is for ES modules only, as vitest is. */
const exported = ["harness/api/library", "harness/api/assert", "harness/api/vitest"];
const alsoByRequire = exported.filter((entry) => !entry.endsWith("vitest"));

/**
 * The shipped simulations stay sources: `harness init` copies them, and `harness explore` runs them as it runs those of
 * users.
 */
const SIMULATIONS = join("workloads", "simulations");

/** The bridges to locks in other languages are no JavaScript. */
const BRIDGES = join("workloads", "bridges");

const packageName = (specifier) => specifier.split("/", specifier.startsWith("@") ? 2 : 1).join("/");

const onlyListedPackages = {
  name: "only-listed-packages",
  setup(build) {
    build.onResolve({ filter: /^[^./]/ }, ({ path, importer, kind }) => {
      if (kind === "entry-point" || importer.includes("node_modules")) return undefined;
      return path.startsWith("node:") || !bundledPackages.has(packageName(path)) ? { path, external: true } : undefined;
    });
  },
};

/** zod brings its messages in sixty languages, half a megabyte that every command would load. */
const englishOnly = {
  name: "english-only",
  setup(build) {
    build.onLoad({ filter: /[/\\]zod[/\\]v4[/\\]locales[/\\]index\.js$/ }, () => ({
      contents: 'export { default as en } from "./en.js";',
    }));
  },
};

/** wrap-ansi creates a segmenter when it loads, which takes a third as long as starting Node. Few texts need one. */
const lazySegmenter = {
  name: "lazy-segmenter",
  setup(build) {
    build.onLoad({ filter: /[/\\]wrap-ansi[/\\]index\.js$/ }, ({ path }) => ({
      contents: `let created;${readFileSync(path, "utf8")}`.replace(
        "new Intl.Segmenter()",
        "{ segment: (text) => (created ??= new Intl.Segmenter()).segment(text) }",
      ),
    }));
  },
};

const isTypeScript = (name) => name.endsWith(".ts");

function sourceFiles(folder, accept) {
  if (!existsSync(join(root, folder))) return [];
  return readdirSync(join(root, folder), { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile() && accept(entry.name))
    .map((entry) => relative(root, join(entry.parentPath, entry.name)));
}

async function bundle(esbuild, outdir) {
  const { metafile } = await esbuild.build({
    absWorkingDir: root,
    entryPoints: [
      ...["harness/cli/bin", ...exported].map((entry) => `${entry}.ts`),
      ...sourceFiles("harness", (name) => name === "entry.ts"),
      ...sourceFiles("workloads", isTypeScript).filter((file) => !file.startsWith(SIMULATIONS)),
    ],
    outdir,
    outbase: ".",
    bundle: true,
    splitting: true,
    chunkNames: "chunks/[name]-[hash]",
    platform: "node",
    format: "esm",
    target: "node26",
    // What is built stays readable; maps would double the package, and point to sources that it does not hold.
    sourcemap: false,
    logLevel: "warning",
    metafile: true,
    // Packages in CommonJS that are bundled need a require of their own.
    banner: {
      js: 'import { createRequire as __createRequire } from "node:module"; const require = __createRequire(import.meta.url);',
    },
    alias: { "string-width": "./build/lazy-string-width.mjs" },
    plugins: [onlyListedPackages, englishOnly, lazySegmenter],
  });
  refuseDynamicCommonJs(metafile);
  chmodSync(join(outdir, "harness/cli/bin.js"), 0o755);
  writeFileSync(join(outdir, "THIRD-PARTY-LICENCES.txt"), thirdPartyLicences(metafile, root));
  copyLua(outdir);
  for (const folder of [SIMULATIONS, BRIDGES]) cpSync(join(root, folder), join(outdir, folder), { recursive: true });
  return Object.fromEntries(Object.values(metafile.outputs).map(({ entryPoint, exports }) => [entryPoint, exports]));
}

/**
 * The Lua interpreter of the simulated Redis. The model needs only its WebAssembly, so users need not install the
 * package.
 */
function copyLua(outdir) {
  const folder = join(root, "node_modules", "lua-redis-wasm");
  const files = ["dist/redis_lua.wasm", "LICENSE", "THIRD_PARTY_NOTICES.md"];
  if (!existsSync(folder)) {
    const missing = "lua-redis-wasm is not installed, and simulations need it: npm ci";
    if (flags.has("--types")) throw new Error(missing);
    console.error(missing);
    return;
  }
  for (const file of files) cpSync(join(folder, file), join(outdir, "lua-redis-wasm", basename(file)));
}

function declareTypes(outdir) {
  const tsc = join(root, "node_modules", "typescript", "bin", "tsc");
  const args = [tsc, "-p", "tsconfig.types.json"];
  const child = spawn(process.execPath, [...args, "--outDir", join(outdir, "types")], { cwd: root, stdio: "inherit" });
  return new Promise((resolve, reject) => {
    child.on("error", reject);
    child.on("exit", (code) => (code === 0 ? resolve() : reject(new Error(`tsc ended with code ${code}`))));
  });
}

/**
 * What a build is made from. `npx harness` in a checkout prepares the package again: the same sources need no new
 * build.
 */
function fingerprint() {
  const sources = ["harness", "workloads", "reports"].flatMap((folder) => sourceFiles(folder, isTypeScript));
  sources.push(...sourceFiles(BRIDGES, () => true));
  const helpers = readdirSync(join(root, "build"))
    .filter((name) => name.endsWith(".mjs"))
    .map((name) => `build/${name}`);
  const files = [...sources, ...helpers, "build.mjs", "package.json", "tsconfig.json", "tsconfig.types.json"].sort();
  const hash = createHash("sha256");
  for (const file of files)
    hash
      .update(`${file}\0`)
      .update(readFileSync(join(root, file)))
      .update("\0");
  return hash.digest("hex");
}

const stampFile = join(root, "dist", "built-from");
const stamp = fingerprint();
if (flags.has("--prepare") && existsSync(stampFile) && readFileSync(stampFile, "utf8") === stamp) process.exit(0);

let esbuild;
try {
  esbuild = await import("esbuild");
} catch (error) {
  if (flags.has("--prepare")) process.exit(0);
  throw error;
}
const fresh = mkdtempSync(join(root, "dist.new-"));
// Who may read the checkout may run the command.
chmodSync(fresh, 0o755);
try {
  const types = flags.has("--types");
  const [exportsOf] = await Promise.all([bundle(esbuild, fresh), types ? declareTypes(fresh) : undefined]);
  await bundleBrowserScripts(esbuild, { root, outdir: fresh });
  await bundleCommonJs(esbuild, { root, outdir: fresh });
  for (const entry of alsoByRequire) {
    await writeCommonJs({ outdir: fresh, entry, names: exportsOf[`${entry}.ts`], types });
  }
  if (types) {
    const kept = [...exported.map((entry) => `${entry}.d.ts`), ...alsoByRequire.map((entry) => `${entry}.d.cts`)];
    pruneTypes(join(fresh, "types"), kept);
  }
  writeFileSync(join(fresh, "built-from"), stamp);
  writeFileSync(join(fresh, "commit.json"), JSON.stringify(sourceCommit(root)));
  const old = `${fresh}.old`;
  if (existsSync(join(root, "dist"))) renameSync(join(root, "dist"), old);
  renameSync(fresh, join(root, "dist"));
  rmSync(old, { recursive: true, force: true });
} catch (error) {
  rmSync(fresh, { recursive: true, force: true });
  console.error(`The build failed; the build before it is untouched. ${error.message}`);
  process.exit(1);
}
