// @module-tag gate
// @module-tag build

import { cpSync, rmSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { readEmbeddedResults } from "../../harness/results/in-page.ts";
import { isTestedHere, PAGES, releases, unpackEach } from "./package.ts";
import { copyAsOtherRun, useProject } from "./use-project.ts";

/** Job counts without the confidence interval, which older releases computed too narrowly. */
const counts = ({ arms }) => arms.map(({ name, jobs: { duplicateRate95: _, ...jobs } }) => ({ name, jobs }));

describe.each(await unpackEach(releases.filter(isTestedHere)))(
  "files stored by release $release",
  ({ release, cwd }) => {
    const { text, json, apps, harness, resultOf } = useProject(release, cwd);

    test("harness export reads every event field from both text and binary histories", async () => {
      // The compared configurations (arms) and their trials run concurrently, so only the event order within each round
      // matters.
      const byArm = (a, b) => String(a.arm).localeCompare(String(b.arm)) || a.round - b.round;
      const eventsIn = (folder: string) =>
        text(`${folder}/history.ndjson`)
          .trimEnd()
          .split("\n")
          .map((line) => JSON.parse(line))
          .filter((line) => !("schema" in line))
          .sort(byArm);
      const exported = (path: string) => json(path).events.sort(byArm);
      for (const folder of ["lock", ...apps()]) {
        await harness("export", folder, "--format", "json,csv,jepsen");
        expect(exported(`${folder}/history.json`)).toMatchObject(eventsIn(folder));
      }
      cpSync(join(cwd, "lock"), join(cwd, "binary"), { recursive: true });
      for (const name of ["history.ndjson", "history.json"]) rmSync(join(cwd, "binary", name));
      await harness("export", "binary", "--format", "json", "--to", "new/folder");
      expect(exported("new/folder/history.json")).toMatchObject(eventsIn("lock"));
    });

    test("harness check reproduces a lock run's job counts and a matrix run's lock/scenario pairs", async () => {
      expect(counts(await resultOf("check", "lock"))).toMatchObject(counts(json("lock/result.json")));
      expect((await resultOf("check", "matrix-1")).cells).toMatchObject([{ lock: "set-nx", scenario: "slow-job" }]);
    });

    test("harness check reproduces an app run's job counts and whether it failed", async () => {
      for (const folder of apps()) {
        const { status, jobs } = json(`${folder}/result.json`);
        const { done, twice, lost } = jobs;
        const checked = await resultOf("check", folder);
        expect(checked, folder).toMatchObject({ kind: "app", jobs: { done, twice, lost } });
        expect(checked.status === "failed", `${folder}: ${checked.statusReason}`).toBe(status === "failed");
      }
    });

    test("harness compare accepts the stored lock result", async () => {
      expect((await resultOf("compare", "lock", copyAsOtherRun(cwd, "lock"))).kind).toBe("compare");
    });

    test.runIf(["c265100a", "763a7a41"].includes(release)).each(PAGES)(
      "harness compare treats the report.html of %s like its result.json",
      async (name) => {
        const page = `pages/${name}/report.html`;
        expect(readEmbeddedResults(text(page), page)).toMatchObject([json(`${name}/result.json`)]);
        const { status, findings } = await resultOf("compare", name, copyAsOtherRun(cwd, name));
        const ofPage = await resultOf("compare", page, copyAsOtherRun(cwd, name));
        expect(ofPage).toMatchObject({ comparable: true, status, findings });
      },
    );

    test("harness merge combines stored converge shards and keeps their counterexamples", async () => {
      const { crdts } = await resultOf("merge", "converge-1", "converge-2");
      const files = (crdt) => crdt.failures.map(({ file }) => file);
      const ofShards = ["converge-1", "converge-2"].flatMap((shard) => files(json(`${shard}/result.json`).crdts[0]));
      expect(crdts[0].schedules).toBe(4);
      expect(files(crdts[0]).sort()).toEqual(ofShards.sort());
      for (const file of ofShards) expect(json(`harness-results/latest/${file}`).crdt.name).toBe("row-lww");
    });

    test("harness merge combines stored matrix shards", async () => {
      const { cells } = await resultOf("merge", "matrix-1", "matrix-2");
      expect(cells).toMatchObject(
        [...json("matrix-1/result.json").cells, ...json("matrix-2/result.json").cells].map(
          ({ lock, scenario, verdict }) => ({ lock, scenario, verdict }),
        ),
      );
    });
  },
);
