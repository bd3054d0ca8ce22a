import { Readable } from "node:stream";
import { expect, test } from "vitest";
import { readLines } from "../../../harness/service/program.ts";

const linesOf = async (...chunks: string[]) => {
  const lines: string[] = [];
  await readLines(Readable.from(chunks.map((chunk) => Buffer.from(chunk))), (line) => lines.push(line));
  return lines;
};

test("a program's output is split into lines at LF, CR LF or CR, regardless of chunk boundaries", async () => {
  expect(await linesOf("sent 1\r", "\nsent", " 2\n10%\r20%\r", "done")).toEqual([
    "sent 1",
    "sent 2",
    "10%",
    "20%",
    "done",
  ]);
});

test("a program's output without line breaks is split into pieces, so that it does not fill the memory", async () => {
  const lines = await linesOf(...Array.from({ length: 40 }, () => "x".repeat(1 << 16)));
  expect(lines.length).toBeGreaterThan(1);
  expect(lines.join("")).toHaveLength(40 << 16);
});
