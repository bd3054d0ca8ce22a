import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { reportError } from "../../harness/cli/report-error.ts";
import {
  appendTextToFile,
  findSystemResourceError,
  makeFolders,
  StorageError,
  withStorageErrors,
} from "../../harness/core/storage-error.ts";

const refusal = (code: string) => Object.assign(new Error(`${code}: refused, write`), { code });

test.each(["ENOSPC", "EACCES", "EROFS", "EMFILE", "EDQUOT"])(
  "a write that fails with %s gives exit code 69, with the path and the next step",
  (code) => {
    const refused = () =>
      withStorageErrors("/results/history.ndjson", () => {
        throw refusal(code);
      });
    expect(refused).toThrow(StorageError);
    expect(refused).toThrow(
      /^\/results\/history\.ndjson could not be written: .*Free some space, or choose another folder/,
    );
  },
);

test("a write into a folder that was removed does not blame the disk", () => {
  const refused = () =>
    withStorageErrors("/results/history.ndjson", () => {
      throw refusal("ENOENT");
    });
  expect(refused).toThrow(/a folder in its path does not exist .* choose another folder with --out/);
});

test("a write error in the temporary folder does not suggest --out", () => {
  const said = (path: string) => findSystemResourceError(Object.assign(refusal("EROFS"), { path }))?.message;
  expect(said(join(tmpdir(), "holdfast-0123456789ab"))).toBe(
    `${join(tmpdir(), "holdfast-0123456789ab")} could not be written: the file system is read-only (EROFS). ` +
      "Free some space, or choose another folder in the variable TMPDIR. The data recorded so far is still readable.",
  );
  for (const results of ["results/lock-1/plan.json", "holdfast-results/plan.json", "holdfast-e2e-XXXXXX/plan.json"]) {
    expect(said(join(tmpdir(), results))).toContain("choose another folder with --out");
  }
});

test("errors that do not come from the file system pass through unchanged", () => {
  const fault = () => {
    throw new TypeError("a fault");
  };
  expect(() => withStorageErrors("/results", fault)).toThrow(TypeError);
  expect(findSystemResourceError(refusal("ENOENT"))).toBeUndefined();
});

test("an unhandled ENOSPC is reported as a full disk, not as an internal error", () => {
  const error = new Error("outer", { cause: refusal("ENOSPC") });
  expect(reportError(error, undefined)).toMatchObject({ exitCode: 69, text: expect.stringContaining("no space left") });
});

test("makeFolders creates nested folders, and throws instead of hanging if it cannot", () => {
  const folder = mkdtempSync(join(tmpdir(), "holdfast-folders-"));
  makeFolders(join(folder, "a", "b"));
  makeFolders(join(folder, "a", "b"));
  expect(existsSync(join(folder, "a", "b"))).toBe(true);
  appendTextToFile(join(folder, "a", "b", "c"), "1\n");
  appendTextToFile(join(folder, "a", "b", "c"), "2\n");
  expect(readFileSync(join(folder, "a", "b", "c"), "utf8")).toBe("1\n2\n");
  expect(() => makeFolders(join(folder, "a", "b", "c", "d"))).toThrow();
  if (process.platform === "linux") expect(() => makeFolders("/proc/holdfast/run")).toThrow(/ENOENT/);
  rmSync(folder, { recursive: true });
});
