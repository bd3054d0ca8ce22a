// @module-tag gate
// @module-tag build

import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { renameFaultsOfResult } from "../../harness/results/migrate/fault-names.ts";
import {
  LATEST_RELEASE,
  LOCK_BENCHMARKS,
  manifestOf,
  REDELIVERY,
  REPLICAS,
  releases,
  SIMULATED,
  thisPackage,
  unpackEach,
  WARM,
  WORKER_TEST,
} from "./package.ts";
import { useProject } from "./use-project.ts";

const projects = await unpackEach(releases);
const versionOf = (cwd: string) => JSON.parse(readFileSync(join(cwd, "lock/result.json"), "utf8")).tool.version;
const versions = new Map(projects.map(({ release, cwd }) => [release, versionOf(cwd)]));

test("every earlier release that the changelog names has stored files, and the newest one is LATEST_RELEASE", () => {
  const headings = ["CHANGELOG.md", "UPGRADING.md"].flatMap((page) =>
    readFileSync(join(thisPackage, page), "utf8").match(/^#.*/gm),
  );
  const named = headings.flatMap((heading) => heading.match(/\d+\.\d+\.\d+/g) ?? []);
  const recorded = [...versions.values()].toSorted((a, b) => a.localeCompare(b, "en", { numeric: true }));
  const missing = named.filter((version) => version !== manifestOf(thisPackage).version && !recorded.includes(version));
  expect(named).not.toEqual([]);
  expect(missing, "Record these with test/compatibility/record.ts").toEqual([]);
  expect(versions.get(LATEST_RELEASE)).toBe(recorded.at(-1));
});

describe.each(projects)("results stored by release $release", ({ release, cwd }) => {
  const { text, json, stored, apps, harness } = useProject(release, cwd);

  test("harness report reads every field of every result kind, and writes all report formats", async () => {
    const folders = [
      ...stored("lock", "matrix-1", "converge", "converge-1", "bench", "compare", "explore"),
      ...stored(`${SIMULATED}/lose-reply-twice`, `${SIMULATED}/copied-bullmq`, "simulation"),
      ...stored("lock-virtual", "lock-max", "merged", "suite", "known", `${SIMULATED}/app-rows`),
      ...stored("sweep", "scenario/known", `${SIMULATED}/scenario-half-done`),
      ...stored(`${WARM}/tests-race`, `${WARM}/scenario-race`, `${SIMULATED}/due-missed`, `${REPLICAS}/server`),
      ...stored(REDELIVERY, LOCK_BENCHMARKS, WORKER_TEST),
      ...apps(),
    ];
    const copy = `export default { onResult: (result) => ({ files: { "read.json": JSON.stringify(result) } }) };`;
    writeFileSync(join(cwd, "copy.mjs"), copy);
    await harness("report", ...folders, "--reporter", "terminal,html,markdown,junit,./copy.mjs");
    for (const folder of folders) {
      expect(json(`${folder}/read.json`), folder).toMatchObject(renameFaultsOfResult(json(`${folder}/result.json`)));
      expect(text(`${folder}/report.html`)).toContain("</html>");
    }
  });
});
