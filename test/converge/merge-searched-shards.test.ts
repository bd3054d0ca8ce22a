// @module-tag gate
// @module-tag build

import { fileURLToPath } from "node:url";
import { describe, expect, test } from "vitest";
import type { ConvergeRun } from "../../harness/converge/crdt-run.ts";
import { mergeRuns, type ShardRun } from "../../harness/converge/merge-shards.ts";
import { runConverge } from "../../harness/converge/run-converge.ts";
import type { Mistake } from "../fixtures/converge/document.ts";

const path = fileURLToPath(new URL("../fixtures/converge/mistaken-document.ts", import.meta.url));
const ref = (mistake?: Mistake) => ({
  name: mistake ?? "correct",
  path,
  argument: "./mistaken-document.ts",
  options: mistake === undefined ? {} : { mistake },
});
const campaign = { seed: 7, threads: 0, ops: 8, schedules: 61, crdts: [ref("clock-not-saved"), ref()] };
const names = campaign.crdts.map(({ name }) => name);

async function shards(count: number, schedules = campaign.schedules): Promise<ShardRun[]> {
  const parts: ShardRun[] = [];
  for (let index = 0; index < count; index++) {
    const shard = { index, count };
    parts.push({ shard, run: await runConverge({ ...campaign, schedules, shard }) });
  }
  return parts;
}

const halves = [0, 1].map((index) => async (schedules = campaign.schedules) => {
  const shard = { index, count: 2 };
  return { shard, run: await runConverge({ ...campaign, schedules, shard }) };
});

/** A run's result without the fields that depend on the machine's speed. */
function found({ crdts, files, status, statusReason, seed, mode }: ConvergeRun) {
  return {
    files,
    status,
    statusReason,
    seed,
    mode,
    crdts: crdts.map(({ elapsedMs: _, schedulesPerSecond: _perSecond, speeds: _speeds, ...crdt }) => crdt),
  };
}

describe("merging the shards of a convergence search", () => {
  test("gives exactly the unsharded result", async () => {
    const whole = await runConverge(campaign);
    expect(whole.crdts[0]!.failed).not.toEqual({});
    const merged = mergeRuns((await shards(3)).toReversed(), { names, schedules: campaign.schedules });
    expect(found(merged)).toEqual(found(whole));
    expect(JSON.stringify(merged.crdts.map(({ failures }) => failures))).toBe(
      JSON.stringify(whole.crdts.map(({ failures }) => failures)),
    );
  });

  test("reports an interrupted run and its schedule count if one shard ended early", async () => {
    const parts = [await halves[0](), await halves[1](40)];
    const merged = mergeRuns(parts, { names: ["correct"], schedules: campaign.schedules });
    expect(merged.status).toBe("interrupted");
    expect(merged.statusReason).toContain(`after ${31 + 20} schedules`);
  });

  test("keeps the failures and notes the interruption if one shard never reached the second CRDT", async () => {
    const [first, second] = [await halves[0](), await halves[1]()];
    const [only] = second.run.crdts;
    const merged = mergeRuns([first, { ...second, run: { ...second.run, crdts: [only!] } }], { names });
    expect(merged.status).toBe("failed");
    expect(merged.statusReason).toContain("It was interrupted.");
    expect(merged.crdts.map(({ schedules }) => schedules)).toEqual([61, 31]);
  });
});
