// A machine with mounts around a project's folders, in a mount namespace of the test's own.
import { existsSync, mkdirSync, readdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { execa } from "execa";
import { expect } from "vitest";
import { bin, folderForTest } from "./run-harness.ts";

export const FOLDERS = {
  project: "a/project",
  results: "a/project/b/results",
  allowed: "a/project/c/allowed",
  home: "d/home",
  temporary: "t",
};
export const POSITIONS = { above: dirname, at: (path) => path, below: (path) => join(path, "volume") };

/** A correct set, whose module writes a file into each of the folders in `WRITES`. It fails to load if a write does. */
const WRITER = `import fs from "node:fs";
import { defineReplicas } from "holdfast";
for (const folder of JSON.parse(process.env.WRITES)) fs.writeFileSync(folder + "/written", "");
export default defineReplicas({
  create: () => ({}),
  actions: { tag: (tags, pick) => void (tags[pick.fresh()] = 1) },
  state: (tags) => tags,
  merge: Object.assign,
  view: (tags) => tags,
});`;

/** The second `unshare` locks the mounts, as they are for an ordinary user. */
export const USERS = {
  "an ordinary user": { outer: "--map-root-user", inner: "unshare --map-user=1000 --map-group=1000" },
  ...(process.getuid() === 0 && { root: { outer: "", inner: "" } }),
};

/** Runs a search while the chosen folders are mount points, and checks which writes have survived. */
export async function runWithMounts({ outer, inner }, chooseMounts) {
  const top = folderForTest();
  const paths = Object.fromEntries(Object.entries(FOLDERS).map(([name, path]) => [name, join(top, path)]));
  const { project, results, allowed, home, temporary } = paths;
  const mounts = chooseMounts(paths);
  const writes = [project, allowed, home, temporary].flatMap((path) => [path, join(path, "volume")]);
  for (const folder of [...writes, results, ...mounts]) mkdirSync(folder, { recursive: true });
  writeFileSync(join(project, "tags.ts"), WRITER);
  const line = `for path in ${mounts.join(" ")}; do mount --rbind $path $path; done; cd $PWD; exec ${inner} "$@"`;
  const words = `converge --crdt ./tags.ts --schedules 5 --threads 1 --out ${results} --allow-write ${allowed}`;
  const { exitCode, all } = await execa(
    "unshare",
    [...`${outer} --mount`.trim().split(" "), "sh", "-ec", line, "sh", process.execPath, bin, ...words.split(" ")],
    { cwd: project, env: { HOME: home, TMPDIR: temporary, WRITES: JSON.stringify(writes) }, reject: false, all: true },
  );
  expect([0, 2], all).toContain(exitCode);
  expect(all).not.toContain("sandbox");
  expect(existsSync(join(results, "latest/report.html"))).toBe(true);
  expect(writes.filter((folder) => existsSync(join(folder, "written")))).toEqual([allowed, join(allowed, "volume")]);
  expect(readdirSync(temporary)).toEqual(["volume"]);
}
