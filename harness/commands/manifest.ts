import { join } from "node:path";
import { z } from "zod";
import { tryReadJsonFile } from "../core/text-file.ts";

const text = z.string().optional().catch(undefined);
const textsByName = z.record(z.string(), z.string()).catch({});
const withNode = z.object({ node: z.string() }).optional().catch(undefined);
const manifestSchema = z.object({
  name: text,
  main: text,
  packageManager: text,
  dependencies: textsByName,
  devDependencies: textsByName,
  peerDependencies: textsByName,
  scripts: textsByName,
  engines: withNode,
  volta: withNode,
});

/** The fields of a package.json that Holdfast uses. */
export type Manifest = z.infer<typeof manifestSchema>;

/** Reads a folder's package.json. A missing file, or a field of the wrong type, counts as empty. */
export const readManifest = (folder: string): Manifest =>
  manifestSchema.parse({ ...Object(tryReadJsonFile(join(folder, "package.json"))) });

export const dependsOn = ({ dependencies, devDependencies, peerDependencies }: Manifest, name: string): boolean =>
  [dependencies, devDependencies, peerDependencies].some((list) => Object.hasOwn(list, name));
