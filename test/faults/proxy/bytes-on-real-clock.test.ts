// @module-tag long
// @module-tag build

import { expect, it, onTestFinished } from "vitest";
import { startProxiedRedis, until } from "../../support/proxy/proxied-redis.ts";

it("the proxy passes large values in both directions", async () => {
  const redis = await startProxiedRedis();
  onTestFinished(() => redis.close());
  const client = redis.client("client:1");
  const value = Buffer.alloc(20_000_000, "v");
  await client.set("large", value);
  expect((await client.getBuffer("large"))?.equals(value)).toBe(true);
});

it("a proxy fault with toxicity 0.5 skips the same number of connections each time it gets the same seed", async () => {
  const spared = async () => {
    const own = await startProxiedRedis({ seed: 42 });
    try {
      await own.proxy.setFault("f", { name: "latency", targets: [], parameters: { base: 60_000, toxicity: 0.5 } });
      const clients = Array.from({ length: 12 }, () => own.client("client:1"));
      let answered = 0;
      for (const client of clients) {
        client.ping().then(
          () => answered++,
          () => {},
        );
      }
      await until(async () => answered + ((await own.proxy.stats()).faults[0]?.connections ?? 0) === 12);
      return answered;
    } finally {
      await own.close();
    }
  };
  const first = await spared();
  expect(first).toBeGreaterThan(0);
  expect(first).toBeLessThan(12);
  expect(await spared()).toBe(first);
});
