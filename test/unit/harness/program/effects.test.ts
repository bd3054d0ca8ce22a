import { expect, test } from "vitest";
import { jobIn } from "../../../../harness/program/effects.ts";
import { plainLine } from "../../../../harness/program/program.ts";

const sent = /sent invoice (\S+)/;

test.each([
  ["plain", "sent invoice inv-7"],
  ["JSON", '{"level":"info","message":"sent invoice inv-7","timestamp":"2026-01-01T00:00:00.123Z"}'],
  ["JSON with a line end", '{"msg":"sent invoice inv-7\\n","time":1}'],
  ["JSON with colours", '{"msg":"\\u001b[32msent invoice inv-7\\u001b[39m","time":1}'],
  ["logfmt", 'time=1 msg="sent invoice inv-7" pid=3'],
  ["colours", "\u001b[32minfo\u001b[39m sent invoice \u001b[1minv-7\u001b[22m"],
])("a line in %s names the same job", (_, line) => {
  expect(jobIn(plainLine(line), sent)).toBe("inv-7");
});

test("a pattern may name a field of a JSON line, or be anchored at the ends of its message", () => {
  const line = '{"order":"a7","msg":"sent 7"}';
  expect(jobIn(line, /"order":"(\w+)"/)).toBe("a7");
  expect(jobIn(line, /^sent (\S+)$/)).toBe("7");
  expect(jobIn(line, /^.+$/)).toBe(line);
  expect(jobIn(line, sent)).toBeUndefined();
});

test.each([
  ['sent invoice a"b', sent, 'a"b'],
  ['{"msg":"sent invoice 7\\q"}', sent, "7\\q"],
  ['msg="sent 7"', /^sent (\S+)$/, "7"],
  ['said "sent 7"', /^sent (\S+)$/, undefined],
  ['{"msg":"sent 7 "}', /^sent \S+$/, "sent 7"],
])("the line %s names, by %s, the job %s", (line, pattern, job) => {
  expect(jobIn(line, pattern)).toBe(job);
});
