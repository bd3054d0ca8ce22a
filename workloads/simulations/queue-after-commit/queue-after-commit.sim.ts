import assert from "node:assert/strict";
import { defineSimulation } from "holdfast";

const simulation = (VERSION: string) =>
  defineSimulation(
    async (sim) => {
      const api = sim.spawn("./api.ts", { env: { VERSION } });
      sim.spawn("./worker.ts");

      let isSignedUp = false;
      api.fetch("/ann", { method: "POST" }).then(
        ({ ok }) => (isSignedUp = ok),
        () => {},
      );
      sim.sometimes("a user signs up", () => isSignedUp);

      await sim.run("1s");
      await sim.settle("4s");
      const isMailed = sim.output.some(({ text }) => text === "mailed ann");
      assert.ok(isMailed || !isSignedUp, "ann has signed up, and got no mail");
    },
    { postgres: "./schema.sql" },
  );

export default simulation("correct");
export const broken = simulation("broken");
