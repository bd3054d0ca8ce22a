import { defineConfig } from "vitest/config";
import { BaseSequencer, type TestSpecification } from "vitest/node";

/** The test globs of one area. `run.ts` sets HOLDFAST_MUTANT_TESTS. */
const include: string[] = JSON.parse(process.env.HOLDFAST_MUTANT_TESTS ?? "[]");

class AsListed extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const rank = ({ moduleId }: TestSpecification) =>
      include.findIndex((glob) => moduleId.includes(glob.replace("test/{unit,gate}", "").split("*")[0]!));
    return files.toSorted((a, b) => rank(a) - rank(b));
  }
}

export default defineConfig({
  test: {
    include,
    isolate: false,
    // The timeout is generous, because a test that timed out on a busy machine would count as having caught the mutant.
    testTimeout: 60_000,
    sequence: { sequencer: AsListed },
  },
});
