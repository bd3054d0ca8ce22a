import { styleText } from "node:util";
import stringWidth from "string-width";
import wrapAnsi from "wrap-ansi";
import type { Status } from "../../harness/results/common-schema.ts";
import {
  cellText,
  isHeadingRow,
  type ReportTable,
  type TableCell,
  type TerminalStyles,
  type TextTone,
} from "../document.ts";
import { withNoBreakSpaces } from "../format.ts";

/** Columns that a text takes on a terminal, colour codes not counted. */
export const terminalWidthOf = (text: string): number => stringWidth(text);

export function padEnd(text: string, width: number): string {
  return text + " ".repeat(Math.max(0, width - terminalWidthOf(text)));
}

export function padStart(text: string, width: number): string {
  return " ".repeat(Math.max(0, width - terminalWidthOf(text))) + text;
}

/** Cuts a text without colour codes to a number of columns, and marks the cut. */
export function cutToWidth(text: string, width: number): string {
  if (terminalWidthOf(text) <= width) return text;
  const characters = [...text].slice(0, Math.max(0, width - 1));
  while (characters.length > 0 && terminalWidthOf(characters.join("")) >= width) characters.pop();
  return `${characters.join("")}…`;
}

/** Breaks at spaces; a word longer than a line is broken where the line ends. */
export function wrapText(text: string, width: number): string[] {
  const lines = wrapAnsi(withNoBreakSpaces(text), Math.max(10, width), { hard: true }).split("\n");
  return lines.map((line) => line.replaceAll("\u00a0", " "));
}

/** Wraps a text. The first line begins with `lead`, and the other lines with `indent`. */
export function wrapParagraph(text: string, width: number, indent = "", lead = indent): string {
  const lines = wrapText(text, width - terminalWidthOf(indent));
  return lines.map((line, index) => (index === 0 ? lead : indent) + line).join("\n");
}

type Format = Parameters<typeof styleText>[0];
type Painter = (format: Format) => (text: string) => string;

/** The caller decides whether there are any colours (NO_COLOR, FORCE_COLOR, no TTY). */
export function createPainter(colour: boolean): Painter {
  return (format) => (text) => (colour ? styleText(format, text, { validateStream: false }) : text);
}

const TONES: Record<Exclude<TextTone, "plain">, Format> = {
  strong: "bold",
  good: "green",
  bad: ["bold", "red"],
  quiet: "dim",
};

const BADGES: Record<Status, Format> = {
  passed: ["bgGreen", "bold", "black"],
  failed: ["bgRed", "bold", "white"],
  unknown: ["bgYellow", "bold", "black"],
  interrupted: ["bgMagenta", "bold", "black"],
};

/** Colours of the terminal reports. */
export function createTerminalStyles(colour: boolean): TerminalStyles {
  const paint = createPainter(colour);
  return {
    strong: paint("bold"),
    quiet: paint("dim"),
    link: paint("cyan"),
    tone: (tone, text) => (tone === "plain" ? text : paint(TONES[tone])(text)),
    status: (status) => (colour ? paint(BADGES[status])(` ${status.toUpperCase()} `) : status.toUpperCase()),
  };
}

const gap = 3;
const narrowestText = 16;

/**
 * Renders a table for the terminal. If it is too wide, text columns wrap, and columns that still do not fit continue
 * below with the first column repeated.
 */
export function renderTable({ head, align, rows, narrow }: ReportTable, paint: TerminalStyles, width: number): string {
  // Build an extra header line for the small text that some column headings have above them.
  const above = head.map((cell) => (typeof cell === "object" && cell.small ? cell.small : ""));
  const lines = [above, head, ...rows.filter((row) => !isHeadingRow(row, head))];
  const widths = head.map((_, index) => Math.max(...lines.map((row) => terminalWidthOf(cellText(row[index])))));
  shrinkTexts(widths, align, width);
  const parts = splitColumns(widths, width);
  if (narrow && parts.length > 1) return renderTable(narrow, paint, width);
  return parts
    .map((part) => {
      const line = (row: readonly TableCell[]) =>
        isHeadingRow(row, head)
          ? paint.strong(wrapParagraph(cellText(row[0]), width))
          : renderRow(row, part, widths, align, paint);
      const rule = "─".repeat(part.reduce((sum, index) => sum + widths[index]! + gap, -gap));
      const heads = above.some((text) => text !== "")
        ? [paint.quiet(line(above)), paint.strong(line(head))]
        : [paint.quiet(line(head))];
      // Omit the rule below the header if the first heading is empty, as in a short list of figures.
      return [...heads, ...(cellText(head[0]) === "" ? [] : [paint.quiet(rule)]), ...rows.map(line)].join("\n");
    })
    .join("\n\n");
}

/** Narrows the text columns until the table fits, the widest column first. */
function shrinkTexts(widths: number[], align: ReportTable["align"], width: number): void {
  const total = () => widths.reduce((sum, one) => sum + one + gap, -gap);
  while (total() > width) {
    const longest = Math.max(...widths.filter((_, index) => align[index] === "text"));
    if (longest <= narrowestText) return;
    widths[widths.findIndex((one, index) => one === longest && align[index] === "text")] = longest - 1;
  }
}

/** Splits the columns into groups that fit the terminal's width. Each group repeats the first column. */
function splitColumns([first = 0, ...others]: readonly number[], width: number): number[][] {
  let part = [0];
  let used = first;
  const parts = [part];
  for (const [index, needed] of others.entries()) {
    if (used + gap + needed > width && part.length > 1) {
      part = [0];
      used = first;
      parts.push(part);
    }
    part.push(index + 1);
    used += gap + needed;
  }
  return parts;
}

function renderRow(
  row: readonly TableCell[],
  part: readonly number[],
  widths: readonly number[],
  align: ReportTable["align"],
  paint: TerminalStyles,
): string {
  const cells = part.map((index) => {
    const cell = row[index] ?? "";
    const lines =
      align[index] === "text" ? wrapText(cellText(cell), widths[index]!) : [cellText(cell).replaceAll("\u00a0", " ")];
    return typeof cell === "string" ? lines : lines.map((line) => paint.tone(cell.tone ?? "plain", line));
  });
  const lines = Array.from({ length: Math.max(...cells.map(({ length }) => length)) }, (_, line) =>
    part.map((index, place) =>
      (align[index] === "right" ? padStart : padEnd)(cells[place]?.[line] ?? "", widths[index]!),
    ),
  );
  return lines.map((one) => one.join(" ".repeat(gap)).trimEnd()).join("\n");
}
