// @module-tag gate
// @module-tag build

import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { counterexampleText, parseReplayFile } from "../../harness/converge/replay-file.ts";
import { runReplay } from "../../harness/converge/run-converge.ts";
import { refOf, search } from "../fixtures/converge/search-fixture.ts";

const locate = (name, text) =>
  `${name}.mjs:${
    readFileSync(refOf(name).path, "utf8")
      .split("\n")
      .findIndex((line) => line.includes(text)) + 1
  }`;

test.each([
  ["board", {}],
  ["tags", {}],
  ["notes", { page: 2 }],
  ["states", { storageMs: 5 }],
  ["messages", { order: "causal" }],
])("the correct sync app '%s' passes the convergence search", async (name, options) => {
  expect(await search(`apps/${name}`, options)).toMatchObject({ causes: [], status: "passed" });
});

test("a sync app's counterexample uses the app's own action names, and replays until the bug is fixed", async () => {
  const { causes, files } = await search("apps/notes", { bug: "clears" });
  expect(causes).toMatchObject([{ oracle: "SYNC-CHANGED", needs: ["write()"] }]);
  const [{ steps, file }] = causes;
  expect(steps.map(({ text }) => text)).toContain('cai: write("a", "v1")');
  expect(steps.map(({ content }) => content).join()).toContain("notes.push([");
  const stored = parseReplayFile(counterexampleText(files[file]), file);
  expect((await runReplay(refOf("apps/notes", { bug: "clears" }), stored)).steps).toEqual(steps);
  expect((await runReplay(refOf("apps/notes"), stored)).oracle).toBe("");
  await expect(runReplay(refOf("apps/states"), stored)).rejects.toThrow('there is no action "write"');
});

test("the convergence search reports each of an app's two bugs once, although one occurs far more often", async () => {
  const { causes, properties } = await search("apps/states", { bug: "tie deaf" }, { schedules: 150 });
  expect(causes.map(({ needs }) => needs)).toEqual([["tag()"], ["rename()"]]);
  expect(properties.find(({ name }) => name === "late joiner")).toMatchObject({
    state: "not tested",
    message: expect.stringContaining("after the other replicas converge"),
  });
});

test("a failed user-defined check is reported with the replica's state", async () => {
  const { causes } = await search("apps/odd", { kind: "checked" }, { schedules: 2 });
  expect(causes[0].actual).toMatch(/returned false for .*"v1"/);
});

test("a user-defined check detects an update that every replica has lost", async () => {
  const { causes } = await search("apps/tags", { isPlain: true });
  expect(causes).toMatchObject([{ oracle: "VIEW-CHECK", actual: expect.stringContaining("returned false") }]);
});

test("exceptions from one source line are grouped as one crash, even if their messages differ", async () => {
  const { causes } = await search("apps/states", { mostTags: 3 });
  expect(causes).toMatchObject([
    { oracle: "CRASH", place: `test/fixtures/converge/${locate("apps/states", "no room")}` },
  ]);
});

test.each([
  ["misspelt", "misspelt:", 'Did you mean "check"?'],
  ["half", "half:", "`save` needs `load`"],
  ["slip", "slip:", "set.push is not a function"],
  ["noList", "noList:", "pick needs a list, but got 3"],
  ["noObject", "create:", "must return an object"],
  ["shared", "create:", "the replicas share storage"],
  ["file", "file:", "waits for a file"],
  ["leak", "too many databases", "Add `close`"],
])("the invalid replicas definition '%s' exits with 64 and names its source line", async (kind, line, words) => {
  const error = await search("apps/odd", { kind }).catch((thrown) => thrown);
  expect(error).toMatchObject({ exitCode: 64, message: expect.stringContaining(words) });
  expect(error.message).toContain(`${locate("apps/odd", line)}: `);
});

test.each([
  ["apps/odd", { kind: "idle" }, "No operation changed a value"],
  ["apps/odd", { kind: "never" }, "1 of 2 actions (remove)"],
  ["bounds", { kind: "maximum", isIdle: true }, "No operation changed a value"],
])(
  "the convergence search is UNKNOWN if actions never run or change nothing (%s with %o)",
  async (name, options, words) => {
    expect(await search(name, options, { schedules: 20 })).toMatchObject({
      status: "unknown",
      statusReason: expect.stringContaining(words),
    });
  },
);

test("a convergence search of a single schedule passes even if it skips an action, but is UNKNOWN if no action changes the data", async () => {
  const plan = { index: 1, schedules: undefined };
  expect(await search("apps/odd", { kind: "never" }, plan)).toMatchObject({
    status: "passed",
    leftOut: expect.arrayContaining(["each action, which this schedule does not test"]),
  });
  expect((await search("apps/odd", { kind: "idle" }, plan)).status).toBe("unknown");
});
