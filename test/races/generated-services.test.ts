// @module-tag long
// @module-tag build

import { expect, test } from "vitest";
import { drawRecipes } from "../fixtures/generated-services/recipes.ts";
import { isMissed, judgeServices } from "../soak/generated-services.ts";

/**
 * Concurrent request pairs have shown these services to race, without Holdfast. In the last, both requests must first
 * pass a version check.
 */
const RACY = ["shop_b", "shop_f", "shop_h", "shop_j"];

/**
 * This service's FOR UPDATE protects nothing outside a transaction, but can block the second request before the racing
 * statement.
 */
const BEHIND_A_LOCK = {
  name: "shop_locked",
  shape: "trigger",
  guard: "FOR UPDATE",
  isMisplaced: false,
  transaction: "none",
  retries: false,
  value: "integer",
  route: "id",
  fixtures: "DELETE",
};

// Which races the independent check observes depends on timing, but Holdfast must fail every service in which it
// observes one.
test("harness app fails exactly those randomly generated services that have a race condition, including all that an independent test catches", async () => {
  const answers = await judgeServices([...(await drawRecipes(10, 1)), BEHIND_A_LOCK]);
  expect(answers.filter(isMissed)).toEqual([]);
  expect(answers.filter(({ verdict }) => verdict === "FAILED").map(({ recipe }) => recipe.name)).toEqual([
    ...RACY,
    BEHIND_A_LOCK.name,
  ]);
}, 600_000);
