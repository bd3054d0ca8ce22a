/** Fired on content that is added to the page after it has loaded. */
export const UNFOLDED = "unfolded";

export const all = <Found extends Element = HTMLElement>(selector: string, within: ParentNode = document): Found[] => [
  ...within.querySelectorAll<Found>(selector),
];

/** Calls `setUp` for each matching element, including those added later when a collapsed section is expanded. */
export function enhance(selector: string, setUp: (element: HTMLElement) => void): void {
  all(selector).forEach(setUp);
  document.addEventListener(UNFOLDED, ({ target }) => all(selector, target as Element).forEach(setUp));
}

export const clamp = (value: number, min: number, max: number): number => Math.min(max, Math.max(min, value));

/** A table row as one line, with each value after its column's heading. */
export function rowText(row: Element): string {
  const heads = all("thead th", row.closest("table")!);
  return all("th,td", row)
    .map((cell, index) => (index ? `${heads[index]!.textContent} ${cell.textContent}` : cell.textContent))
    .join("  ·  ");
}

export function setAttributes(element: Element, attributes: Record<string, string | number>): void {
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, String(value));
}

export function highlightOnly(elements: readonly Element[], within: Element): void {
  for (const element of all(".lit", within)) element.classList.remove("lit");
  for (const element of elements) element.classList.add("lit");
}
