import { defineConfig } from "vitest/config";
import { BaseSequencer, type TestSpecification } from "vitest/node";
import { TAGS, tagsOf, testFiles, tierOf } from "../support/tags.ts";

/** The test globs of one area. `run.ts` sets HOLDFAST_MUTANT_TESTS. */
const include: string[] = JSON.parse(process.env.HOLDFAST_MUTANT_TESTS ?? "[]");

class AsListed extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const rank = ({ moduleId }: TestSpecification) =>
      include.findIndex((glob) => moduleId.includes(glob.split("*")[0]!));
    return files.toSorted((a, b) => rank(a) - rank(b));
  }
}

export default defineConfig({
  test: {
    include,
    // The build would not contain the mutant.
    exclude: testFiles().filter((file) => tagsOf(file).includes("build") || tierOf(file) === "long"),
    tags: TAGS,
    isolate: false,
    // The timeout is generous, because a test that timed out on a busy machine would count as having caught the mutant.
    testTimeout: 60_000,
    sequence: { sequencer: AsListed },
  },
});
