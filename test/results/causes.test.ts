import { expect, test } from "vitest";
import { toSentence } from "../../harness/results/causes.ts";

test.each([
  ["interrupted by SIGINT", "Interrupted by SIGINT."],
  ["redis://127.0.0.1:1 cannot be used", "redis://127.0.0.1:1 cannot be used."],
  ["set-nx is gone", "set-nx is gone."],
  ["worker:1 died!", "worker:1 died!"],
  ["only", "Only."],
])(
  "toSentence capitalizes and punctuates a message, but leaves a leading name or URL as it is: %s",
  (text, expected) => {
    expect(toSentence(text)).toBe(expected);
  },
);
