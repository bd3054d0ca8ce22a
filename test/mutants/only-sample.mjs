// Stryker selects mutants by code range, and a range includes all mutants inside it. This plugin skips those that are
// not in the sample.
export const NOT_DRAWN = "not in the sample";

export const identify = ({ fileName, location: { start, end }, replacement }) =>
  JSON.stringify([fileName, start.line, start.column, end.line, end.column, replacement]);

function createChecker({ sample }) {
  const drawn = new Set(sample);
  const answer = (mutant) =>
    drawn.has(identify(mutant)) ? { status: "passed" } : { status: "compileError", reason: NOT_DRAWN };
  return {
    init: async () => {},
    group: async (mutants) => [mutants.map(({ id }) => id)],
    check: async (mutants) => Object.fromEntries(mutants.map((mutant) => [mutant.id, answer(mutant)])),
  };
}
createChecker.inject = ["options"];

export const strykerPlugins = [{ kind: "Checker", name: "only-sample", factory: createChecker }];
export const strykerValidationSchema = { properties: { sample: { type: "array" } } };
