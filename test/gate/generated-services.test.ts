import { expect, test } from "vitest";
import { drawRecipes } from "../fixtures/generated-services/recipes.ts";
import { isMissed, judgeServices } from "../soak/generated-services.ts";

/** Plain pairs have convicted these, in runs without Holdfast. The last needs both requests to pass a version column first. */
const RACY = ["shop_b", "shop_f", "shop_h", "shop_j"];

/** Its FOR UPDATE guards nothing outside a transaction, but keeps the rival from the statement that races. */
const BEHIND_A_LOCK = {
  ...{ name: "shop_locked", shape: "trigger", guard: "FOR UPDATE", isMisplaced: false, transaction: "none" },
  ...{ retries: false, value: "integer", route: "id", fixtures: "DELETE" },
};

// Timing decides which races the independent judge sees in one run, but none that it sees may pass.
test("generated services fail if they race, and none that plain pairs convict passes", async () => {
  const answers = await judgeServices([...drawRecipes(10, 1), BEHIND_A_LOCK]);
  expect(answers.filter(isMissed)).toEqual([]);
  expect(answers.filter(({ verdict }) => verdict === "FAILED").map(({ recipe }) => recipe.name)).toEqual([
    ...RACY,
    BEHIND_A_LOCK.name,
  ]);
}, 600_000);
