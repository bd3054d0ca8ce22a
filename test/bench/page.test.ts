import { expect, test } from "vitest";
import { readPage } from "../documentation/page.ts";
import { describeGoal } from "./figure.ts";
import { pageText } from "./page.ts";

const names = ["start-up", "checks", "proxy"];
const figure = (value, more) => ({
  name: "p50",
  measured: `${value} ms`,
  peer: "bare 1 ms",
  ratio: value,
  goal: { atMost: 2 },
  ...more,
});
const write = (page, name, figures, machine = "a laptop") =>
  pageText(page, { name, method: `How ${name} is measured. Twice`, figures, machine }, names);

test("updating one benchmark on the benchmark page keeps the other benchmarks' rows and method descriptions", () => {
  const first = write(write("", "proxy", [figure(3)]), "start-up", [figure(1.5), figure(0.5)]);
  expect(first).toContain("| proxy | p50: 3 ms | bare 1 ms | 3.00 |\n");
  expect(first.match(/a laptop/g)).toHaveLength(1);
  const second = write(write(first, "checks", [figure(5)]), "proxy", [figure(1)]);
  expect(second.slice(second.indexOf("| start-up"))).toBe(`\
| start-up | p50: 1.5 ms | bare 1 ms | 1.50 |
| | p50: 0.5 ms | bare 1 ms | 0.50 |
| checks | p50: 5 ms | bare 1 ms | 5.00 |
| proxy | p50: 1 ms | bare 1 ms | 1.00 |

Machine: a laptop.

## Methods

- **start-up**: How start-up is measured. Twice.
- **checks**: How checks is measured. Twice.
- **proxy**: How proxy is measured. Twice.
`);
  expect(readPage(second).commands).toHaveLength(1);
});

test("results from another machine replace all earlier results on the benchmark page", () => {
  const page = write(write("", "proxy", [figure(3)]), "checks", [figure(1)], "a server");
  expect(page).toContain("Machine: a server.");
  expect(page).not.toContain("proxy");
});

test.for([{ detail: true }, { isPeerEarlierBuild: true }, { peer: undefined }])(
  "the benchmark page omits a measurement that is a detail or has no external reference to compare with: %o",
  (more) => {
    expect(write("", "proxy", [figure(1), figure(3, more)]).match(/p50: \S+/g)).toEqual(["p50: 1"]);
  },
);

test.for([
  [{ goal: { atMost: 2 } }, "| bare 1 ms | 4.00 |"],
  [{ goal: { atLeast: 2 } }, "| bare 1 ms | 0.25 |"],
  [{ goal: undefined, measured: "400/s", peer: "bare 100/s" }, "| bare 100/s | 0.25 |"],
])("the benchmark page shows each ratio as a cost, where lower is better: %j", ([more, cells]) => {
  expect(write("", "proxy", [figure(4, more)])).toContain(cells);
});

test("the benchmark page checks each ratio to the reference implementation against its goal, and marks a missed goal", () => {
  const figures = [figure(2), figure(2.1), figure(1, { goal: { atLeast: 2 } }), figure(1, { goal: undefined })];
  expect(figures.map(describeGoal)).toEqual(["≤ 2", "≤ 2, **missed**", "≥ 2, **missed**", ""]);
});
