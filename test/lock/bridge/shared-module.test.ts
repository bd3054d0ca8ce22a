import { expect, test } from "vitest";
import { listThreadSafetyWarnings } from "../../../harness/lock/bridge/shared-module.ts";

test.each([
  ["lock.py", 16, { arm: "mine" }, true],
  ["lock.py", 1, { arm: "mine" }, false],
  ["lock.py", 16, { arm: "mine", inherent: true }, false],
  ["lock.py", 16, { arm: "other" }, false],
  ["lock.mjs", 16, { arm: "mine" }, false],
])(
  "a failing lock in another language gets a thread-safety warning only if jobs ran concurrently (%s, concurrency %d, finding %o: %s)",
  (path, concurrency, finding, isTold) => {
    const warnings = listThreadSafetyWarnings({ arms: [{ name: "mine", lock: { path } }], concurrency }, [finding]);
    expect(warnings).toEqual(isTold ? [expect.stringMatching(/share the module.*--concurrency 1/)] : []);
  },
);
