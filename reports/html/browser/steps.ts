// Highlights a counterexample's step in both the drawing and the text.
import { clamp, highlightOnlyElements, queryAllElements, setAttributes, setUpMatchingElements } from "./dom.ts";

setUpMatchingElements(".steps", (box) => {
  const items = queryAllElements("li", box);
  let chosen = 0;
  setAttributes(box, { tabindex: 0, role: "group", "aria-label": "Steps. Arrow keys go from one to the next." });
  function choose(number: number): void {
    chosen = clamp(number, 1, items.length);
    const item = items[chosen - 1]!;
    highlightOnlyElements([item, ...queryAllElements(`svg [data-n="${chosen}"]`, box)], box);
    item.scrollIntoView({ block: "nearest" });
  }
  for (const [index, item] of items.entries()) item.addEventListener("pointerenter", () => choose(index + 1));
  box.addEventListener("keydown", (event) => {
    const by = { ArrowDown: 1, ArrowRight: 1, ArrowUp: -1, ArrowLeft: -1 }[event.key];
    if (!by) return;
    event.preventDefault();
    choose(chosen + by);
  });
});
