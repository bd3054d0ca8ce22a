import { expect, test } from "vitest";
import { measuredPart, withMatrix } from "../../build/docs/matrix-page.ts";
import { matrixResult } from "../fixtures/results/matrix-result.ts";

test("the matrix results page has a row for each lock that names the scenarios it failed", () => {
  const text = measuredPart(matrixResult());
  expect(text).toMatch(/^\| set-nx \| \d+\/\d+ \| [^|]*slow-job/m);
  expect(text).not.toMatch(/^\| set-nx-renewing .*slow-job/m);
  expect(text).not.toContain("broken/release-any");
});

test("writing matrix results to a documentation page replaces only the matrix section", () => {
  const page = withMatrix("# Title\n\n### Matrix results\n\nold rows\n", matrixResult());
  expect(page).toBe(`# Title\n\n${measuredPart(matrixResult())}`);
});
