import { readdirSync, readFileSync } from "node:fs";

/** The rows of the README's table of use cases. */
export const rows = [
  ...readFileSync("README.md", "utf8").matchAll(/^\| \[(.+?)\]\(.+?\| `(.+?)`(?:.*\((examples\/.+?)\))?/gm),
].map(([, subject, command, folder]) => ({ subject, command, folder }));

/** The names of an example's broken file and of its fixed version. */
export function findFix(folder) {
  const fixed = readdirSync(folder).find((name) => name.includes(".fixed."));
  return { broken: fixed.replace(".fixed", ""), fixed };
}
