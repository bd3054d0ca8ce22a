import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, expect, test } from "vitest";
import { reportError } from "../../harness/cli/report-error.ts";
import { UnavailableError, UsageError } from "../../harness/core/errors.ts";

const folder = mkdtempSync(join(tmpdir(), "holdfast-report-error-"));
afterEach(() => rmSync(folder, { recursive: true, force: true }));

test("an expected error is reported with only its own message and exit code", () => {
  expect(reportError(new UsageError("No."), folder)).toEqual({ exitCode: 64, text: "No." });
  expect(reportError(new UnavailableError("Get it."), folder)).toEqual({ exitCode: 69, text: "Get it." });
});

test("an unexpected error's stack trace and cause are written to the run folder instead of the terminal", () => {
  const { exitCode, text } = reportError(new Error("broken", { cause: new TypeError("deeper") }), folder);
  expect(exitCode).toBe(70);
  const [file = ""] = readdirSync(folder);
  expect(text).toContain(join(folder, file));
  expect(text).toContain("Internal error in Holdfast: broken");
  expect(text).not.toContain("report-error.test.ts");
  const stored = readFileSync(join(folder, file), "utf8");
  expect(stored).toContain("report-error.test.ts");
  expect(stored).toContain("Caused by: TypeError: deeper");
});

test("control characters in an error message are escaped before they reach the terminal", () => {
  const quoting = new UsageError("it is no JSON (Unexpected token '\u001b[2J\u0007')\nsecond\tline");
  expect(reportError(quoting, undefined).text).toBe("it is no JSON (Unexpected token '\\x1b[2J\\x07')\nsecond\tline");
});

test("an unexpected error after a signal is reported as an interruption, while an expected error keeps its exit code", () => {
  expect(reportError(new Error("The worker ended (SIGTERM)"), folder, "SIGTERM")).toEqual({
    exitCode: 143,
    text: "Interrupted by SIGTERM: The worker ended (SIGTERM)",
  });
  expect(reportError(new UnavailableError("Get it."), folder, "SIGTERM").exitCode).toBe(69);
});
