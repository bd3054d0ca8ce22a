// The script that every HTML report includes. It handles the theme button, collapsed sections and printing.
import { queryAllElements, SECTION_EXPANDED_EVENT } from "./dom.ts";

const root = document.documentElement;
root.classList.add("js");
document.getElementById("theme")?.addEventListener("click", () => {
  const { theme } = root.dataset;
  const isDark = theme ? theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  root.dataset.theme = isDark ? "light" : "dark";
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
  const target = document.getElementById(decodeURIComponent(location.hash.slice(1)));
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
