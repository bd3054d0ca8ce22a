/** Fired on content that is added to the page after it has loaded. */
export const SECTION_EXPANDED_EVENT = "unfolded";

export const queryAllElements = <Found extends Element = HTMLElement>(
  selector: string,
  within: ParentNode = document,
): Found[] => [...within.querySelectorAll<Found>(selector)];

/** Calls `setUp` for each matching element, including those added later when a collapsed section is expanded. */
export function setUpMatchingElements(selector: string, setUp: (element: HTMLElement) => void): void {
  queryAllElements(selector).forEach(setUp);
  document.addEventListener(SECTION_EXPANDED_EVENT, ({ target }) =>
    queryAllElements(selector, target as Element).forEach(setUp),
  );
}

export const clamp = (value: number, min: number, max: number): number => Math.min(max, Math.max(min, value));

/** A table row as one line, with each value after its column's heading. */
export function rowText(row: Element): string {
  const heads = queryAllElements("thead th", row.closest("table")!);
  return queryAllElements("th,td", row)
    .map((cell, index) => (index ? `${heads[index]!.textContent} ${cell.textContent}` : cell.textContent))
    .join("  ·  ");
}

export function setAttributes(element: Element, attributes: Record<string, string | number>): void {
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, String(value));
}

export function highlightOnlyElements(elements: readonly Element[], within: Element): void {
  for (const element of queryAllElements(".lit", within)) element.classList.remove("lit");
  for (const element of elements) element.classList.add("lit");
}
