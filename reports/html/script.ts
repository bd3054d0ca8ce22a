import { createRequire } from "node:module";

/** For each optional script in `browser/`, the text that shows that a page needs it. */
const MARKERS = { copy: "data-copy", readout: "data-rows", timeline: "timeline", steps: "steps" };

/**
 * What JavaScript adds to a page. Everything essential is there without it. A page gets only the scripts that it uses,
 * and its content security policy holds the hash of their text.
 */
export function browserScriptForPage(page: string): string {
  // Load the bundled browser scripts, which build/browser-scripts.mjs generates.
  const scripts: Record<string, string> = createRequire(import.meta.url)("#browser-scripts");
  const used = Object.entries(MARKERS).flatMap(([name, marker]) => (page.includes(marker) ? name : []));
  return [...used, "page"].map((name) => scripts[name]).join("");
}
