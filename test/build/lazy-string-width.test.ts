import stringWidth from "string-width";
import { expect, test } from "vitest";
import lazyWidth from "../../build/lazy-string-width.mjs";

test("the bundle's lazily loaded replacement for string-width gives the same widths as that package", () => {
  const characters = Array.from({ length: 0x2800 }, (_, code) => String.fromCodePoint(code));
  const texts = [...characters, "", "\x1b[32m✓ passed\x1b[39m", "锁 lock", "e\u0301", "▶\ufe0f", "👩‍💻"];
  expect(texts.filter((text) => lazyWidth(text) !== stringWidth(text))).toEqual([]);
});
