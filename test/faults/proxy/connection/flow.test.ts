import { expect, test } from "vitest";
import { readAnswer } from "../../../../harness/faults/proxy/connection/flow.ts";

const read = (text: string) => {
  const { texts, value } = readAnswer(Buffer.from(text));
  return { texts, value };
};

test("readAnswer extracts all strings from a RESP reply, including nested arrays and maps", () => {
  const entry = "*1\r\n*2\r\n$4\r\njobs\r\n*1\r\n*2\r\n$3\r\n1-0\r\n*2\r\n$2\r\nid\r\n$3\r\n7\r\n\r\n";
  expect(read(entry)).toEqual({ texts: ["jobs", "1-0", "id", "7\r\n"], value: undefined });
  expect(read("%1\r\n$2\r\nid\r\n:7\r\n").texts).toEqual(["id"]);
  expect(read("*2\r\n$-1\r\n$6\r\nGrüß\r\n").texts).toEqual(["Grüß"]);
});

test("readAnswer distinguishes integer, error and empty RESP replies", () => {
  expect([":12\r\n", ":0\r\n", "-ERR no\r\n"].map((text) => read(text).value)).toEqual([12, 0, "error"]);
  expect(["$-1\r\n", "*-1\r\n", "*0\r\n", "_\r\n"].map((text) => read(text).value)).toEqual(Array(4).fill("null"));
  expect(["+OK\r\n", "$0\r\n\r\n", "*10\r\n"].map((text) => read(text).value)).toEqual(Array(3).fill(undefined));
});
