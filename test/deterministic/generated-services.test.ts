import { expect, test } from "vitest";
import { drawRecipes } from "../fixtures/generated-services/recipes.ts";
import { isMissed, judgeServices } from "../soak/generated-services.ts";

/** Plain pairs have convicted these, in runs without Holdfast. The last needs both requests to pass a version column first. */
const RACY = ["shop_b", "shop_f", "shop_h", "shop_j"];

// Timing decides which races the independent judge sees in one run, but none that it sees may pass.
test("generated services fail if they race, and none that plain pairs convict passes", async () => {
  const answers = await judgeServices(drawRecipes(10, 1));
  expect(answers.filter(isMissed)).toEqual([]);
  expect(answers.filter(({ verdict }) => verdict === "FAILED").map(({ recipe }) => recipe.name)).toEqual(RACY);
}, 600_000);
