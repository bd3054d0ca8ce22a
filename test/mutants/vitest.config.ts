import { defineConfig } from "vitest/config";
import { BaseSequencer, type TestSpecification } from "vitest/node";

/** The tests of one area. `run.ts` sets the variable. */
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
    // Generous, because a test that is only slow on a busy machine would count as one that caught its mutant.
    testTimeout: 60_000,
    sequence: { sequencer: AsListed },
  },
});
