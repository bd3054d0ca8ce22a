import assert from "node:assert/strict";
import { defineSimulation } from "holdfast";

const simulation = (VERSION: string) =>
  defineSimulation(async (sim) => {
    let charges = 0;
    const seen = new Set<string>();
    sim.service("pay.example", async ({ headers }) => {
      const key = headers.get("idempotency-key");
      if (key === null || !seen.has(key)) charges += 1;
      if (key !== null) seen.add(key);
      await sim.sleep("100ms");
      return new Response(null, { status: 201 });
    });
    const api = sim.spawn("./api.ts", { count: 2, env: { VERSION } });
    sim.always("an order is charged at most once", () => assert.ok(charges <= 1, `it was charged ${charges} times`));

    let isPaid = false;
    const payWithRetries = async () => {
      while (!isPaid) {
        const init = { method: "POST", headers: { "idempotency-key": "order-7" }, signal: AbortSignal.timeout(1_000) };
        const response = await api.fetch("/pay", init).catch(() => undefined);
        if (response?.ok) isPaid = true;
        else await sim.sleep("700ms");
      }
    };
    payWithRetries();
    await sim.run("5s");
    await sim.settle("15s");
    assert.ok(isPaid && charges === 1, "the order is not paid");
  });

export default simulation("correct");
export const broken = simulation("broken");
