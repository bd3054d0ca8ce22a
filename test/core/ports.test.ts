import { once } from "node:events";
import { createServer } from "node:net";
import { expect, test } from "vitest";
import { freePort, reservePort } from "../../harness/core/ports.ts";
// A second copy of the module simulates another run.
import { reservePort as reserveInOtherRun } from "../../harness/core/ports.ts?other";

test("a reserved port can be listened on, and no other run gets it even after its server closes", async () => {
  const [kept, released] = [await reservePort(), await reservePort()];
  const server = createServer().listen(kept.port, "127.0.0.1");
  await once(server, "listening");
  await once(server.close(), "close");
  released.release();
  const draws = [kept.port, released.port];
  const other = await reserveInOtherRun("127.0.0.1", () => draws.shift());
  for (const one of [kept, other]) one.release();
  expect(other.port).toBe(released.port);
});

test("freePort never returns the same port twice, or one from the ephemeral range", async () => {
  const ports = await Promise.all(Array.from({ length: 50 }, () => freePort()));
  expect(new Set(ports).size).toBe(50);
  expect(ports.filter((port) => port < 20_000 || port >= 32_000)).toEqual([]);
});
