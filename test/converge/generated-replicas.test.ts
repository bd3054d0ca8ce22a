// @module-tag long
// @module-tag build

import { expect, test } from "vitest";
import { drawRecipes } from "../fixtures/generated-replicas/recipes.ts";
import { listWitnesses } from "../fixtures/generated-replicas/witness.mjs";
import { judgeDesign } from "../soak/generated-replicas.ts";

const FLAWS = {
  progress: "time cursor",
  clock: "wall",
  tieBreak: "none",
  tombstones: "pruned",
  acknowledges: "before saving",
  driftGuard: "skips the change",
};
const hasFlaw = (recipe) => Object.entries(FLAWS).some(([axis, flaw]) => recipe[axis] === flaw);
const RECIPES = await drawRecipes(300, 1);
const SAMPLE = [...RECIPES.filter(hasFlaw).slice(0, 6), ...RECIPES.filter((recipe) => !hasFlaw(recipe)).slice(0, 3)];

test("a generated sync app fails one of the independent reference scenarios if and only if it has a planted bug", async () => {
  for (const recipe of RECIPES) {
    expect((await listWitnesses(recipe)).length > 0, JSON.stringify(recipe)).toBe(hasFlaw(recipe));
  }
});

test.each(SAMPLE)(
  "the convergence search fails generated sync app %# if and only if an independent reference scenario exposes a bug in it",
  async (recipe) => {
    const { status, witnesses } = await judgeDesign(recipe, 1, 300);
    expect(status, JSON.stringify(recipe)).toBe(witnesses.length > 0 ? "failed" : "passed");
  },
);
