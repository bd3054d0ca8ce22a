// The script that every HTML report includes. It handles the theme button, wide tables, collapsed sections and
// printing.
import { queryAllElements, SECTION_EXPANDED_EVENT, setUpMatchingElements } from "./dom.ts";

const root = document.documentElement;
root.classList.add("js");
document.getElementById("theme")?.addEventListener("click", () => {
  const { theme } = root.dataset;
  const isDark = theme ? theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  root.dataset.theme = isDark ? "light" : "dark";
});

/**
 * On a phone, a table that does not fit becomes a list, so that no column is out of view. Elsewhere, its cut edge gets
 * a shadow.
 */
function fitTable(region: HTMLElement): void {
  const isCut = () => region.scrollWidth > region.clientWidth + region.scrollLeft + 1;
  const table = region.querySelector<HTMLTableElement>("table.sticky:not(.grid-table)");
  region.classList.remove("stacked");
  if (table && isCut() && matchMedia("(max-width:40rem)").matches) {
    const heads = queryAllElements("thead th", table).map((head) =>
      [...head.childNodes].map((part) => part.textContent).join(" "),
    );
    for (const cell of queryAllElements<HTMLTableCellElement>("tbody td:not([colspan])", table))
      if (heads[cell.cellIndex]) cell.dataset.head = heads[cell.cellIndex];
    region.classList.add("stacked");
  }
  region.classList.toggle("is-cut", isCut());
}
setUpMatchingElements("div.scroll", (region) => {
  const adapt = () => fitTable(region);
  region.addEventListener("scroll", () => region.classList.toggle("is-cut", region.scrollLeft < 1));
  addEventListener("resize", adapt);
  // A table has no width until its section is expanded.
  document.addEventListener("toggle", ({ target }) => (target as Element).contains(region) && adapt(), true);
  adapt();
});

/** Expands a collapsed section and renders its content, which was stored unparsed in a noscript element until now. */
function unfold(details: HTMLDetailsElement): void {
  details.open = true;
  const stored = details.querySelector(":scope>noscript");
  if (!stored) return;
  const part = document.createElement("div");
  part.innerHTML = stored.textContent;
  stored.replaceWith(part);
  part.dispatchEvent(new Event(SECTION_EXPANDED_EVENT, { bubbles: true }));
}
document.addEventListener(
  "toggle",
  ({ target }) => target instanceof HTMLDetailsElement && target.open && unfold(target),
  true,
);

function openTarget(): void {
  const target = document.getElementById(location.hash.slice(1));
  for (let node = target; node; node = node.parentElement) if (node instanceof HTMLDetailsElement) unfold(node);
  const inner = target?.tagName === "ARTICLE" && target.querySelector("details");
  if (inner) inner.open = true;
}
addEventListener("hashchange", openTarget);
openTarget();
addEventListener("keydown", ({ key }) => {
  if (key === "Escape" && document.querySelector(".cell-evidence:target")) location.hash = "cells";
});

let openedForPrint: HTMLDetailsElement[] = [];
addEventListener("beforeprint", () => {
  openedForPrint = queryAllElements("details:not([open])");
  openedForPrint.forEach(unfold);
});
addEventListener("afterprint", () => {
  for (const details of openedForPrint) details.open = false;
});
