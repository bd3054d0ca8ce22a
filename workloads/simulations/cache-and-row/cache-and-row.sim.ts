import assert from "node:assert/strict";
import { defineSimulation } from "holdfast";

const simulation = (VERSION: string) =>
  defineSimulation(
    async (sim) => {
      const api = sim.spawn("./api.ts", { count: 2, env: { VERSION } });
      const ask = async (method: string) => {
        const response = await api.fetch("/price", { method }).catch(() => undefined);
        return response?.ok ? Number(await response.text()) : undefined;
      };

      let acknowledged = 1;
      const read = async () => {
        const least = acknowledged;
        const price = (await ask("GET")) ?? least;
        assert.ok(price >= least, `a read gave ${price} after the write of ${least} was acknowledged`);
      };
      const write = async () => {
        acknowledged = (await ask("POST")) ?? acknowledged;
      };
      sim.sometimes("a write is acknowledged", () => acknowledged > 1);

      for (const step of [read, write, read]) {
        step();
        await sim.run("300ms");
      }
      await sim.settle("2s");
      await read();
    },
    { postgres: "./schema.sql" },
  );

export default simulation("correct");
export const broken = simulation("broken");
