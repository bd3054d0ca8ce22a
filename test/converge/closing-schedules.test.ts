// @module-tag gate
// @module-tag build
import { expect, test } from "vitest";
import { indexOfClosingSchedule } from "../../harness/converge/schedule/schedule.ts";
import { defineTags, searchFiles } from "../fixtures/converge/search-files.ts";
import { search } from "../fixtures/converge/search-fixture.ts";

const REMOVALS = { index: indexOfClosingSchedule("removals"), regions: 3 };

test("a collector that keeps only the newest tombstones fails", async () => {
  const { causes } = await search("apps/collector", { cap: 20, maxBacklog: 25 }, REMOVALS);
  expect([causes[0].oracle, causes[0].needs]).toEqual(["DIVERGED", expect.arrayContaining(["missed backlog"])]);
});

test("a cap on tombstones fails even if all replicas agree on the item that returns", async () => {
  const members = `maxBacklog: 25,
    create: () => ({ items: [], removed: [] }),
    actions: {
      add: (app, pick) => void app.items.push(pick.fresh()),
      remove: (app, pick) => merge(app, { items: [], removed: [pick(app.items)] }),
    },
    merge,
    view: (app) => app.items.toSorted()`;
  const merge = `function merge(app, theirs) {
    const removed = [...new Set([...app.removed, ...theirs.removed])].sort();
    app.items = [...new Set([...app.items, ...theirs.items])].filter((item) => !removed.includes(item));
    app.removed = removed.slice(-20);
  }`;
  const { causes } = await searchFiles({ "replicas.mjs": defineTags(members, merge) }, REMOVALS);
  expect(causes.map(({ oracle }) => oracle)).toEqual(["RESURRECTED"]);
});

test("a collector that waits for every region passes", async () => {
  const { crdt } = await search("apps/collector", {}, REMOVALS);
  expect([crdt.failed, crdt.evidence["missed backlogs"]]).toEqual([{}, 1]);
});

test("a server that stores a stamp from next year stops the devices that refuse it", async () => {
  const { causes } = await search("apps/stamped-log", {}, { schedules: 1, regions: 3 });
  expect(causes.map(({ oracle }) => oracle)).toEqual(["FUTURE-STAMP"]);
});

test("a server that refuses such a stamp passes", async () => {
  const { crdt } = await search("apps/stamped-log", { guardsServer: true }, { schedules: 1, regions: 3 });
  expect([crdt.failed, crdt.evidence["corrected clocks"]]).toEqual([{}, 1]);
});

test("an upload whose retry timer each sync resets is still delivered", async () => {
  const { crdt } = await search("apps/upload-loop", {}, { schedules: 8, regions: 3 });
  expect(crdt.failed).toEqual({});
});
