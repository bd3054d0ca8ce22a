import { escapeAndTruncate, escapeHtml } from "../format.ts";

/** HTML or SVG that is safe to write: only `html` and `trustedHtml` make it. */
export class Markup {
  readonly text: string;
  constructor(text: string) {
    this.text = text;
  }
}

export type HtmlFragment = Markup | string | number | null | undefined | false | readonly HtmlFragment[];

const longestText = 1500;

/**
 * Builds markup. Every text in it is escaped, its invisible characters are shown, and its length is limited. So no
 * text from outside can become markup because somebody forgot to escape it.
 */
export function html(parts: TemplateStringsArray, ...values: readonly HtmlFragment[]): Markup {
  let text = parts[0] ?? "";
  for (const [index, value] of values.entries()) text += renderHtmlFragment(value) + (parts[index + 1] ?? "");
  return new Markup(text);
}

/** Markup without escaping. Use it only for the project's own style and script. */
export function trustedHtml(text: string): Markup {
  return new Markup(text);
}

export function renderHtmlFragment(fragment: HtmlFragment): string {
  if (fragment instanceof Markup) return fragment.text;
  if (typeof fragment === "string") return escapeHtml(escapeAndTruncate(fragment, longestText));
  if (typeof fragment === "number") return String(Math.round(fragment * 100) / 100);
  if (fragment === null || fragment === undefined || fragment === false) return "";
  return fragment.map(renderHtmlFragment).join("");
}

/** Validates SVG path data or a coordinate list, and marks it as safe without the usual length limit. */
export function validatedSvgPathData(data: string | null): Markup {
  if (data !== null && !/^[MLHVCSQTAZmlhvcsqtaz0-9.,\s-]*$/.test(data))
    throw new Error(`Not path data: ${escapeAndTruncate(data)}`);
  return new Markup(data ?? "");
}

/** Cuts a label of a drawing to `most` characters. */
export function truncateChartLabel(text: string, most: number): string {
  const shown = escapeAndTruncate(text.slice(0, most * 2), most * 2);
  return shown.length > most ? `${shown.slice(0, Math.max(1, most - 1))}…` : shown;
}

/** Escapes the control characters in an untrusted name, and truncates it. */
export function sanitizeName(text: string, limit = 60): string {
  return escapeAndTruncate(text, limit);
}
