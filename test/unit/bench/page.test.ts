import { expect, test } from "vitest";
import { pageText } from "../../bench/page.ts";
import { readPage } from "../../documentation/page.ts";

const names = ["start-up", "checks", "proxy"];
const figure = (value, more) => ({
  name: "P50",
  measured: `${value} ms`,
  peer: "bare 1 ms",
  value,
  unit: "x",
  goal: { atMost: 2 },
  ...more,
});
const write = (page, name, figures, measuredOn = "Monday") =>
  pageText(page, { name, method: `How ${name} is measured. Twice`, figures, measuredOn }, names);

test("writing one benchmark keeps the rows, methods and machines of the others", () => {
  const first = write(write("", "proxy", [figure(3)]), "start-up", [figure(1.5), figure(0.5)]);
  expect(first).toContain("| proxy | P50: 3 ms | bare 1 ms | 3.00 | ≤ 2, **missed** |");
  expect(first.match(/Monday/g)).toHaveLength(1);
  const memory = { name: "memory", measured: "5 MB", value: 5, unit: "MB", goal: { atMost: 9 } };
  const second = write(write(first, "checks", [memory], "Tuesday"), "proxy", [figure(1)]);
  expect(second.slice(second.indexOf("| start-up"))).toBe(`\
| start-up | P50: 1.5 ms | bare 1 ms | 1.50 | ≤ 2 |
| | P50: 0.5 ms | bare 1 ms | 0.50 | ≤ 2 |
| checks | memory: 5 MB | | | ≤ 9 MB |
| proxy | P50: 1 ms | bare 1 ms | 1.00 | ≤ 2 |

Measured on Monday.

## Methods

- **start-up**: How start-up is measured. Twice.
- **checks**: How checks is measured. Twice. Measured on Tuesday.
- **proxy**: How proxy is measured. Twice.
`);
  expect(readPage(second).commands).toHaveLength(1);
});

test("a detail stands on the page only when it misses its goal", () => {
  const page = write("", "proxy", [figure(1), figure(1.5, { detail: true }), figure(3, { detail: true })]);
  expect(page.match(/P50: \S+/g)).toEqual(["P50: 1", "P50: 3"]);
});
