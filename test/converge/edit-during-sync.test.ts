// @module-tag long
// @module-tag build

import { expect, test } from "vitest";
import { counterexampleText, parseReplayFile } from "../../harness/converge/replay-file.ts";
import { runReplay } from "../../harness/converge/run-converge.ts";
import { refOf, search } from "../fixtures/converge/search-fixture.ts";

test.each([{}, { isNumber: true }, { idleMs: 600_000 }, { pollMs: 30_000, idleMs: 1_000 }])(
  "a sync download that overwrites an unsent local edit fails, and replays until it is fixed (%o)",
  async (options) => {
    const { causes, files } = await search("apps/one-note", { ...options, overwrites: true }, { schedules: 32 });
    const { file } = causes.find(({ oracle }) => oracle === "LOST-DURING-SYNC");
    const stored = parseReplayFile(counterexampleText(files[file]), file);
    expect((await runReplay(refOf("apps/one-note", { ...options, overwrites: true }), stored)).oracle).toBe(
      "LOST-DURING-SYNC",
    );
    expect((await runReplay(refOf("apps/one-note", options), stored)).oracle).toBe("");
  },
  120_000,
);

test.each([{ policy: "newest" }, { policy: "random" }, { policy: "server" }, { policy: "server", overwrites: true }])(
  "an edit that loses a real conflict is not reported as lost during sync (%o)",
  async (options) => {
    expect(await search("apps/one-note", options, { schedules: 80 })).toMatchObject({ causes: [], status: "passed" });
  },
);

test.each([0, 6_000, 600_000])(
  "the convergence search needs only three schedules to find a newer write that loses because of clock skew (app's idle timer: %i ms)",
  async (idleMs) => {
    const { causes } = await search("apps/one-note", { policy: "clock", isNumber: true, idleMs }, { index: 2 });
    expect(causes).toMatchObject([{ oracle: "CALM-RUN", needs: ["clock", "edit()"] }]);
  },
);
