// @module-tag long
// @module-tag build

import { expect, test } from "vitest";
import { defineTags, searchFiles } from "../fixtures/converge/search-files.ts";

// A pull reads one page. The broken version then moves its cursor to the end of the log.
const definePaging = (pageSize, isBroken, more = "") => ({
  "replicas.mjs": defineTags(`${more}
    server: (_, log = []) => ({
      exchange(after, tags) {
        log.push(...tags);
        const page = log.slice(after, after + ${pageSize});
        return { page, cursor: ${isBroken} ? log.length : after + page.length };
      },
    }),
    create: ({ api }) => ({ api, tags: new Set(), outbox: [], cursor: 0 }),
    async sync(app) {
      const sent = [...app.outbox];
      const { page, cursor } = await app.api.exchange(app.cursor, sent);
      for (const tag of page) app.tags.add(tag);
      Object.assign(app, { cursor, outbox: app.outbox.slice(sent.length) });
    },
    invisibleActions: ["look"],
    actions: {
      look() {},
      tag(app, pick) {
        app.outbox.push(pick.fresh());
        app.tags.add(app.outbox.at(-1));
      },
    },
    view: (app) => [...app.tags].sort()`),
});
const PLAN = { schedules: 100, ops: 30 };

test.each([100, 1_000])("a pull that reads only its first %i rows fails", async (pageSize) => {
  const { causes, crdt } = await searchFiles(definePaging(pageSize, true), PLAN);
  const backlog = causes[0].steps.find(({ kind }) => kind === "backlog");
  expect([causes[0].needs, crdt.schedules]).toEqual([["backlog", "tag()"], 100]);
  expect(backlog.text).toContain(`tag(), ${(pageSize + 1).toLocaleString("en")} times`);
});

test("a pull that reads every page passes", async () => {
  const { status, crdt } = await searchFiles(definePaging(100, false), PLAN);
  expect([status, crdt.evidence.backlogs]).toEqual(["passed", 1]);
  expect(crdt.reached.rows).toBeGreaterThan(1_000);
});

test.each([
  ["maxBacklog: 300,", PLAN, "a backlog of more than 300 changes (maxBacklog)"],
  ["", { schedules: 5 }, "a large backlog (use --schedules 100 or more)"],
])("an untested backlog is named (%s)", async (limit, plan, line) => {
  const { causes, crdt } = await searchFiles(definePaging(500, true, limit), plan);
  expect([causes, crdt.leftOut]).toEqual([[], expect.arrayContaining([line])]);
});
