import { readFileSync } from "node:fs";
import { expect, test } from "vitest";

// Both ask for Node 22 and are tested here on Node 20: of the first, only a WebAssembly file is used. npm reads
// `engines` from the lock file. After an update of one of them, remove that field there again.
test.each(["lua-redis-wasm", "redlock-universal"])("`npm ci` has no reason to warn of %s on Node 20", (name) => {
  const { packages } = JSON.parse(readFileSync("package-lock.json", "utf8"));
  expect(packages[`node_modules/${name}`]).not.toHaveProperty("engines");
});
