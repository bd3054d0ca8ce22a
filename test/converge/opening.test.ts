// @module-tag long
// @module-tag build

import { expect, test } from "vitest";
import { search } from "../fixtures/converge/search-fixture.ts";

const DAY_MS = 86_400_000;

test("the convergence search finds a bug that loses data if a long sync's last request is dropped, and shows the earlier requests as one step", async () => {
  const { causes } = await search("apps/long-sync", { before: 12 }, { index: 32 });
  const [{ steps, differences }] = causes;
  const texts = steps.map(({ text }) => text);
  expect(texts).toContain("12 requests change no view: hello()");
  expect(texts).toContainEqual(expect.stringMatching(/is lost \(.*long-sync.mjs:14\)/));
  expect(differences).toMatchObject([{ place: "v1" }]);
});

test.each([{ viewMs: 1 }, { viewMs: 200 }, { viewAwaitsSync: true }])(
  "an asynchronous view() does not hide a lost sync request (%o)",
  async (options) => {
    const { causes } = await search("apps/long-sync", options, { index: 0 });
    expect(causes).toMatchObject([{ oracle: "DIVERGED", needs: ["loss", "tag()"] }]);
  },
);

test.each([{ needsFirstSync: true }, { viewAwaitsSync: true }])(
  "a correct multi-request sync passes the convergence search (%o)",
  async (options) => {
    expect(await search("apps/long-sync", { ...options, isSound: true })).toMatchObject({
      causes: [],
      status: "passed",
    });
  },
);

test.each([
  [{ keepsDays: 28.5, tickMs: 60_000 }, "failed"],
  [{ keepsDays: 30, tickMs: 60_000 }, "passed"],
])(
  "with devices offline for up to 30 days, a nightly tombstone purge with %o gets the status %s",
  async (options, status) => {
    expect((await search("apps/rows", { ...options, maxOfflineMs: 30 * DAY_MS }, { schedules: 24 })).status).toBe(
      status,
    );
  },
);

test("a deleted row that an upsert recreates with only the edited field is reported as a lost update", async () => {
  const { causes } = await search("apps/rows", { upserts: true, losesNoUpdate: true }, { schedules: 200 });
  expect(causes).toMatchObject([{ oracle: "CONCURRENT-LOSS", expected: expect.stringContaining('[id="v1"].owner') }]);
  expect((await search("apps/rows", { losesNoUpdate: true }, { schedules: 200 })).status).toBe("passed");
});
