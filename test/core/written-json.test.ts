import { expect, test } from "vitest";
import { parseWrittenJson } from "../../harness/core/text-file.ts";

test.each([
  ['{\n"lock": { "workers": 8 },\n"lock": { "rate": 600 }\n}', 'it repeats the key "lock" (line 3)'],
  ["{ lock: [{ rate: 1, /* again */ 'rate' /* here */ : 2 }] }", 'it repeats the key "rate" (line 1)'],
  ['{ "a": 1, "\\u0061": 2 }', 'it repeats the key "a"'],
])("refuses a repeated key in %j", (text, message) => {
  expect(() => parseWrittenJson(text)).toThrow(message);
});

test("accepts equal keys in different objects, in strings and in comments", () => {
  const text = '{ a: { a: "{ a: 1, a: 2 }" }, b: [{ a: 1 }, { a: 2 }], // a: 3, }\n c: "http://b:1" }';
  expect(parseWrittenJson(text)).toEqual({ a: { a: "{ a: 1, a: 2 }" }, b: [{ a: 1 }, { a: 2 }], c: "http://b:1" });
});

test("looks only at the given section of another tool's file", () => {
  expect(parseWrittenJson('{ "scripts": { "a": 1, "a": 2 }, "harness": {} }', "harness")).toHaveProperty("harness");
  expect(() => parseWrittenJson('{ "harness": { "seed": 1, "seed": 2 } }', "harness")).toThrow('"seed"');
  expect(() => parseWrittenJson('{ "harness": {}, "harness": {} }', "harness")).toThrow('"harness"');
});
