import { expect, test } from "vitest";
import { measuredPart, withMatrix } from "../../../build/docs/matrix-page.ts";
import { matrixResult } from "../../fixtures/results/matrix-result.ts";

test("a row for each lock names the scenarios in which it did not hold", () => {
  const text = measuredPart(matrixResult());
  expect(text).toMatch(/^\| set-nx \| \d+\/\d+ \| [^|]*slow-job/m);
  expect(text).not.toMatch(/^\| set-nx-renewing .*slow-job/m);
  expect(text).not.toContain("broken/release-any");
});

test.each([
  [true, "real rows", "virtual rows"],
  [false, "virtual rows", "real rows"],
])("a matrix with virtual: %s replaces only its own section", (virtual, kept, replaced) => {
  const page = "# Title\n\n### JavaScript locks\n\nvirtual rows\n\n### Locks in other languages\n\nreal rows\n";
  const text = withMatrix(page, { ...matrixResult(), config: { virtual } });
  expect(text.match(/^#.*/gm)).toEqual(page.match(/^#.*/gm));
  expect(text).toContain(kept);
  expect(text).not.toContain(replaced);
});
