// @module-tag gate
// @module-tag build

import { expect, it } from "vitest";
import { replayRecording } from "../../../harness/converge/search/counterexample.ts";
import { recordingSchema } from "../../../harness/converge/world/recorded-steps.ts";
import cases from "../../fixtures/converge/not-accused.json" with { type: "json" };
import { loadAdapter } from "./fixture.ts";

/** Recorded schedules in which correct library behaviour once looked like a bug. */
it.each(cases)("correct behaviour of $library is not reported as a bug: $what", async ({ library, recording }) => {
  expect(replayRecording(await loadAdapter(library), recordingSchema.parse(recording))).toMatchObject({ oracle: "" });
});
