import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

/** These tests know a package only as its users do: by what its package.json names. */

export const thisPackage = fileURLToPath(new URL("../..", import.meta.url));

/** Has the stored files of each release, in an archive that is named by its commit. */
export const RELEASES = fileURLToPath(new URL("releases", import.meta.url));

/** All names that any release has had. */
export const SURFACE = join(RELEASES, "surface.txt");

export const manifestOf = (root: string) => JSON.parse(readFileSync(join(root, "package.json"), "utf8"));

export const commandOf = (root: string): string => join(root, manifestOf(root).bin.harness);

/** Makes `project` a project that has the package at `root` installed. */
export function linkPackage(root: string, project: string): void {
  mkdirSync(join(project, "node_modules"), { recursive: true });
  writeFileSync(join(project, "package.json"), '{ "type": "module" }\n');
  symlinkSync(root, join(project, "node_modules/holdfast"));
  for (const name of ["ioredis", "vitest", "@types"])
    symlinkSync(join(root, "node_modules", name), join(project, "node_modules", name));
}
