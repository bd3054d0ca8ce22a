import assert from "node:assert/strict";
import { defineSimulation } from "holdfast";
import { Redis } from "ioredis";
import pg from "pg";

const simulation = (VERSION: string) =>
  defineSimulation(
    async (sim) => {
      sim.spawn("./shop.ts", { count: 2 });
      sim.spawn("./relay.ts", { count: 2, env: { VERSION } });
      await sim.run("1s");
      await sim.settle("3s");

      const { rows: orders } = await new pg.Pool().query("select id from orders");
      const published = await new Redis(sim.redis.url).smembers("published");
      sim.sometimes("an order is committed", () => orders.length > 0);
      for (const { id } of orders) assert.ok(published.includes(id), `the order ${id} was never published`);
    },
    { postgres: "./schema.sql" },
  );

export default simulation("correct");
export const broken = simulation("broken");
