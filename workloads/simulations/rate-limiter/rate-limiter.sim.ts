import assert from "node:assert/strict";
import { defineSimulation } from "holdfast";

const simulation = (VERSION: string) =>
  defineSimulation(async (sim) => {
    const api = sim.spawn("./api.ts", { count: 2, env: { VERSION } });
    // Returns a request's HTTP status, or undefined if it failed because its server was killed.
    const request = () =>
      api.fetch("/", { headers: { "x-user": "ada" } }).then(
        ({ status }) => status,
        () => undefined,
      );
    const statuses: (number | undefined)[] = [];
    const admitted = () => statuses.filter((status) => status === 200).length;
    sim.always("at most 3 requests are admitted in a window", () =>
      assert.ok(admitted() <= 3, `${admitted()} were admitted`),
    );
    sim.sometimes("a request is refused", () => statuses.includes(429));

    for (let sent = 0; sent < 5; sent++) {
      request().then((status) => statuses.push(status));
      await sim.run("200ms");
    }
    await sim.settle("30s");
    assert.equal(await request(), 200, "the user is still blocked in the next window");
  });

export default simulation("correct");
export const broken = simulation("broken");
