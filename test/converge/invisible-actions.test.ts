// @module-tag gate
// @module-tag build

import { expect, test } from "vitest";
import { defineTags, searchFiles } from "../fixtures/converge/search-files.ts";

const withUntag = (body: string, more = "") =>
  searchFiles(
    {
      "replicas.mjs": defineTags(`${more}
        merge(app, state) { for (const [tag, count] of Object.entries(state)) app[tag] = Math.max(app[tag] ?? 0, count); },
        actions: {
          tag(app, pick) { app[pick.fresh()] = 1; },
          untag(app, pick) { const tag = pick(Object.keys(app)); ${body} },
        }`),
    },
    { schedules: 20 },
  );

test("an action that no view shows prevents a pass, and the reason has the line that declares it", async () => {
  expect(await withUntag("")).toMatchObject({
    status: "unknown",
    statusReason: expect.stringMatching(/effect of untag\(\)\..*`invisibleActions: \["untag"\]`/),
  });
});

test("the action passes once it has an effect, or is declared invisible", async () => {
  expect((await withUntag("app[tag] = 2;")).status).toBe("passed");
  expect((await withUntag("", 'invisibleActions: ["untag"],')).status).toBe("passed");
});

test("a misspelt name in invisibleActions is refused", async () => {
  await expect(withUntag("", 'invisibleActions: ["untagg"],')).rejects.toThrow('names "untagg"');
});
