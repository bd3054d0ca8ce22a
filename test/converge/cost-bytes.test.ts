import { expect, test } from "vitest";
import { countBytes } from "../../harness/converge/costs/bytes.ts";

test.each([
  ["text, in UTF-8", "né", 3],
  ["plain data, as JSON", { a: [1, 2] }, '{"a":[1,2]}'.length],
  ["a map, as its entries", new Map([["a", 1n]]), '[["a",1]]'.length],
  ["bytes", new Uint8Array(40), 40],
  ["a Buffer inside an object", { update: Buffer.alloc(40) }, 42],
  ["nothing", undefined, 0],
])("countBytes measures %s", (_, value, bytes) => {
  expect(countBytes(value)).toBe(bytes);
});
