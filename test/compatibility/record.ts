// jiti test/compatibility/record.ts CHECKOUT COMMIT [PART...]: records the public interface and stored files of the release in CHECKOUT.
// Build the checkout first, with `npm ci && npm run build`.
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { RELEASES, SURFACE } from "./package.ts";
import { PARTS, recordFiles } from "./record-files.ts";
import { surfaceOf } from "./surface.ts";

const [checkout, commit, ...parts] = process.argv.slice(2);
if (checkout === undefined || commit === undefined) throw new Error("Name a built checkout and its commit.");
for (const part of parts)
  if (!(part in PARTS)) throw new Error(`${part} is not one of the parts: ${Object.keys(PARTS).join(", ")}.`);
const root = resolve(checkout);
const archive = join(RELEASES, `${commit}.tar.gz`);
if (existsSync(archive)) throw new Error(`${archive} exists. What a release has recorded never changes.`);

const surface = await surfaceOf(root);
await recordFiles(root, surface, parts.length > 0 ? parts : Object.keys(PARTS), archive);
const earlier = readFileSync(SURFACE, "utf8").trimEnd().split("\n");
writeFileSync(SURFACE, `${[...new Set([...earlier, ...surface])].sort().join("\n")}\n`);
