// @module-tag long
// @module-tag build

// Each mistake must be one defect with the right title and advice, and the program that follows the advice must pass.
import { resolve } from "node:path";
import { expect, test } from "vitest";
import { diagnose } from "../../harness/converge/oracles/diagnosis.ts";
import { search } from "../fixtures/converge/search-fixture.ts";

const PLAN = { schedules: 24, ops: 12 };
const describeCauses = ({ causes, crdt }) =>
  causes.map((failure) => {
    const { title, fix } = diagnose(failure, crdt.regionIds);
    return [title, ...failure.steps.flatMap(({ note }) => note ?? []), fix].join(" | ");
  });

test.each([
  [
    "outbox and tie",
    [
      /during a sync never left .* no message ever carries .* with the next sync/,
      /equal timestamps .* keeps .* later timestamp than its previous one, and break ties/,
    ],
  ],
  ["no retry", [/upload had failed .* Retry an upload/]],
  ["cursor", [/reached the server, but never .* lacks "v\d"/]],
  ["removal", [/A removal never took effect .* removes "v1"/]],
  ["session", [/refused every request of a device after \d+ days .* sign in again/]],
])("the planted sync bug %j is reported with a matching title and fix", async (mistakes, expected) => {
  const found = describeCauses(await search("sync-mistakes", { mistakes }, PLAN));
  expect(found.sort()).toEqual(expected.map((pattern) => expect.stringMatching(pattern)));
});

test("the sync app passes the convergence search when none of its planted bugs is enabled", async () => {
  expect((await search("sync-mistakes", {}, PLAN)).status).toBe("passed");
});

test("an upload that overwrites another device's upload is reported with If-Match advice, and passes with that fix", async () => {
  const path = resolve("examples/sync-shared-file/replicas.js");
  const run = (fixed) => search("", {}, { crdts: [{ name: "file", path, options: { fixed } }], schedules: 24 });
  expect(describeCauses(await run(false))).toEqual([expect.stringMatching(/replaces the upload of .* If-Match/)]);
  expect((await run(true)).status).toBe("passed");
});

test("a WebSocket frame in flight when its device goes offline is diagnosed as a failed upload that was never retried", async () => {
  const crdts = [{ name: "list", path: resolve("examples/sync-websocket/replicas.js"), options: {} }];
  const found = await search("", {}, { crdts, index: 197, ops: 60 });
  expect(found.causes[0].steps.map(({ kind }) => kind).join()).toContain("absence,lose");
  expect(describeCauses(found)).toEqual([expect.stringMatching(/upload had failed .* never sent again/)]);
});
