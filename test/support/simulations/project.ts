import { once } from "node:events";
import { mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { onTestFinished } from "vitest";
import { findTool } from "../../tools/find-tool.ts";

const TOOLS = ["jest", "mocha", "supertest", "express", "fastify", "@hapi/hapi", "hono"];
const findPackage = (name) => (TOOLS.includes(name) ? findTool(name) : resolve("node_modules", name));

/** Creates a user's project with these files, and with Holdfast and the Redis clients installed. */
export function project(files, packages = []) {
  const folder = realpathSync(mkdtempSync(join(tmpdir(), "holdfast-simulation-")));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  mkdirSync(join(folder, "node_modules"));
  symlinkSync(resolve("."), join(folder, "node_modules/holdfast"));
  for (const name of ["ioredis", "redis", ...packages]) {
    mkdirSync(dirname(join(folder, "node_modules", name)), { recursive: true });
    symlinkSync(findPackage(name), join(folder, "node_modules", name));
  }
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    writeFileSync(join(folder, path), text);
  }
  return folder;
}

/** Starts a stub of a user's own server, which no run may connect to. */
export async function usersServer() {
  const seen = { port: 0, connections: 0 };
  const server = createServer((socket) => {
    seen.connections += 1;
    socket.destroy();
  });
  onTestFinished(() => server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  seen.port = server.address().port;
  return seen;
}

/** Returns the source of a simulation with this body. */
export const simulationOf = (body, options = {}) => `import assert from "node:assert/strict";
import { defineSimulation } from "holdfast";
export default defineSimulation(async (sim) => {
${body}
}, ${JSON.stringify(options)});`;

export const IOREDIS = `import { Redis } from "ioredis";
const redis = new Redis(process.env.REDIS_URL).on("error", () => {});`;

/**
 * A counter program. The broken version sets the expiry in a second command, and the fixed version in the same
 * transaction.
 */
export const counter = (isFixed) => ({
  "count.mjs": `${IOREDIS}
${isFixed ? 'await redis.multi().incr("hits").expire("hits", 60).exec();' : 'if ((await redis.incr("hits")) === 1) await redis.expire("hits", 60);'}
redis.disconnect();`,
  "count.sim.mjs": `${IOREDIS}\n${simulationOf(`sim.spawn("./count.mjs");
await sim.run("1s");
await sim.settle("2s");
assert.notEqual(await redis.ttl("hits"), -1, "the counter never expires");`)}`,
});
