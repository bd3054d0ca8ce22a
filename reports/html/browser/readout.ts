// Shows the values under the pointer, from a chart's table.
import { queryAllElements, rowText, setAttributes, setUpMatchingElements } from "./dom.ts";

setUpMatchingElements("figure[data-rows]", (figure) => {
  const table = document.getElementById(figure.dataset.rows!);
  const line = figure.querySelector(".readout");
  if (!table || !line) return;
  const rows = queryAllElements("tbody tr", table);
  for (const svg of queryAllElements<SVGSVGElement>("svg[data-x]", figure)) {
    const xs = svg.dataset.x!.split(" ").map(Number);
    const cursor = svg.querySelector<SVGElement>(".cursor");
    const read = ({ clientX }: PointerEvent): void => {
      const { left, width } = svg.getBoundingClientRect();
      const pointerX = ((clientX - left) * svg.viewBox.baseVal.width) / width;
      const x = xs.reduce((best, next) => (Math.abs(next - pointerX) < Math.abs(best - pointerX) ? next : best));
      const row = rows[xs.indexOf(x)];
      if (!row) return;
      line.textContent = rowText(row);
      if (!cursor) return;
      setAttributes(cursor, { x1: x, x2: x });
      cursor.style.visibility = "visible";
    };
    svg.addEventListener("pointermove", read);
    svg.addEventListener("pointerdown", read);
    svg.addEventListener("pointerleave", ({ pointerType }) => {
      // A finger leaves at the end of each tap.
      if (pointerType === "touch") return;
      line.textContent = "";
      if (cursor) cursor.style.visibility = "hidden";
    });
  }
});
