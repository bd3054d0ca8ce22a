import { describe, expect, it } from "vitest";
import { defineReporter } from "../../harness/api/library.ts";
import { readReporterModule } from "../../harness/commands/reporters.ts";
import { formatRunFolderPath } from "../../reports/format.ts";
import { context } from "../fixtures/results/context.ts";
import { lockResult } from "../fixtures/results/lock-result.ts";

const reporter = defineReporter({ onResult: ({ status }) => ({ stdout: status }) });

describe("a user's reporter module", () => {
  it.each([
    ["its default export", { default: reporter }],
    ["a default within a default, as CommonJS gives it", { default: { default: reporter } }],
    ["an export called reporter", { reporter }],
    ["a function that makes it", { default: () => reporter }],
  ])("a user's reporter module may be %s", async (_, exports) => {
    const read = readReporterModule(exports);
    if (typeof read === "string") throw new Error(read);
    expect(await read.onResult?.(lockResult(), context)).toEqual({ stdout: "passed" });
  });

  it("a user's reporter that is a class instance keeps its `this`", async () => {
    class Mine {
      greeting = "hello";
      onResult() {
        return { stdout: this.greeting };
      }
    }
    const read = readReporterModule({ default: new Mine() });
    if (typeof read === "string") throw new Error(read);
    expect(await read.onResult?.(lockResult(), context)).toEqual({ stdout: "hello" });
  });

  it.each([[{}], [null], [{ default: 7 }], [{ default: {} }], [{ onResult: "no" }]])(
    "the invalid reporter module %j is rejected with the expected interface",
    (exports) => {
      expect(readReporterModule(exports)).toContain("onResult(result, context)");
    },
  );
});

it.each([
  ["/a/b/out/run", "/a/b", "out/run"],
  ["/a/b/out/run", "/a/b/", "out/run"],
  ["/a/bc/run", "/a/b", "/a/bc/run"],
  ["/a/b", "/a/b", "/a/b"],
])("the run folder %s, with the working directory %s, is shown as %s", (folder, cwd, shown) => {
  expect(formatRunFolderPath({ folder, cwd })).toBe(shown);
  expect(formatRunFolderPath({ folder })).toBe(folder);
});
