// node test/compatibility/record.ts CHECKOUT COMMIT [PART...]: records the manual and stored files of the release in
// CHECKOUT. Build the checkout first, with `npm ci && npm run build`.
import { existsSync } from "node:fs";
import { join, resolve } from "node:path";
import { RELEASES } from "./package.ts";
import { PARTS, recordFiles } from "./record-files.ts";

const [checkout, commit, ...parts] = process.argv.slice(2);
if (checkout === undefined || commit === undefined) throw new Error("Name a built checkout and its commit.");
for (const part of parts)
  if (!(part in PARTS)) throw new Error(`${part} is not one of the parts: ${Object.keys(PARTS).join(", ")}.`);
const root = resolve(checkout);
const archive = join(RELEASES, `${commit}.tar.gz`);
if (existsSync(archive)) throw new Error(`${archive} exists. What a release has recorded never changes.`);

await recordFiles(root, parts.length > 0 ? parts : Object.keys(PARTS), archive);
