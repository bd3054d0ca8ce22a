import { expect, test } from "vitest";
import { labelErrorWithBaseOrHead } from "../../harness/commands/compare/pairs.ts";

test.each([
  ["--lock nope", "--lock nope: no such lock.", "--lock nope: no such lock."],
  ["converge --regions 1", "--regions 1: write 2 or more.", "converge --regions 1: write 2 or more."],
  ["--lock a --ttl 1s", "--lock a: no such lock.", "--lock a --ttl 1s: --lock a: no such lock."],
  ["../base", "There is no Redis.", "../base: There is no Redis."],
])(
  "compare --run prefixes an error with the base or head argument %j, unless the message already begins with it",
  (label, said, message) => {
    expect(labelErrorWithBaseOrHead(label, said)).toBe(message);
  },
);
