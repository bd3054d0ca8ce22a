import { expect, test } from "vitest";
import { jobIn } from "../../../harness/service/effects.ts";
import { plainLine } from "../../../harness/service/program.ts";

const sent = /sent invoice (\S+)/;

test.each([
  ["plain", "sent invoice inv-7"],
  ["JSON", '{"level":"info","message":"sent invoice inv-7","timestamp":"2026-01-01T00:00:00.123Z"}'],
  ["JSON with a line end", '{"msg":"sent invoice inv-7\\n","time":1}'],
  ["JSON with colours", '{"msg":"\\u001b[32msent invoice inv-7\\u001b[39m","time":1}'],
  ["logfmt", 'time=1 msg="sent invoice inv-7" pid=3'],
  ["colours", "\u001b[32minfo\u001b[39m sent invoice \u001b[1minv-7\u001b[22m"],
])("the same job name is extracted from a log line in the format: %s", (_, line) => {
  expect(jobIn(plainLine(line), sent)).toBe("inv-7");
});

test("an effect pattern can match a field of a JSON log line, or be anchored to the ends of the log message", () => {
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
])("from the log line %s, the effect pattern %s extracts the job name %s", (line, pattern, job) => {
  expect(jobIn(line, pattern)).toBe(job);
});
