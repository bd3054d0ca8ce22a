import { expect, it } from "vitest";
import { replayRecording } from "../../../harness/converge/search/counterexample.ts";
import { recordingSchema } from "../../../harness/converge/world/recorded-steps.ts";
import cases from "../../fixtures/converge/not-accused.json" with { type: "json" };
import { loadAdapter } from "../../unit/workloads/crdts/fixture.ts";

/** What a library does rightly and what looked like a fault of it. */
it.each(cases)("$library: $what", async ({ library, recording }) => {
  expect(replayRecording(await loadAdapter(library), recordingSchema.parse(recording))).toMatchObject({ oracle: "" });
});
