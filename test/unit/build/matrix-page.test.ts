import { expect, test } from "vitest";
import { measuredPart, withMatrix } from "../../../build/docs/matrix-page.ts";
import { matrixResult } from "../../fixtures/results/matrix-result.ts";

test("a row for each lock names the scenarios in which it did not hold", () => {
  const text = measuredPart(matrixResult());
  expect(text).toMatch(/^\| set-nx \| \d+\/\d+ \| [^|]*slow-job/m);
  expect(text).not.toMatch(/^\| set-nx-renewing .*slow-job/m);
  expect(text).not.toContain("broken/release-any");
});

test("a matrix replaces only its own section", () => {
  const page = withMatrix("# Title\n\n### Matrix results\n\nold rows\n", matrixResult());
  expect(page).toBe(`# Title\n\n${measuredPart(matrixResult())}`);
});
