// @module-tag long
// @module-tag build

import { expect, test } from "vitest";
import { MISTAKES } from "../fixtures/locks/recipes.ts";
import { judgeGeneratedLocks } from "../soak/generated.ts";

test("generated correct locks pass, and each planted bug is reported with the right property and cause", {
  timeout: 180_000,
}, async () => {
  const count = 2 * Object.keys(MISTAKES).length;
  const answers = [];
  for await (const answer of judgeGeneratedLocks(count, 1)) answers.push(answer);
  expect(answers).toHaveLength(count);
  expect(answers.filter(({ wrong }) => wrong !== undefined)).toEqual([]);
});
