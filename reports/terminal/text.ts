import pc from "picocolors";
import stringWidth from "string-width";
import wrapAnsi from "wrap-ansi";
import type { Evidence } from "../../harness/contracts/check.ts";
import { tagOf, timesText } from "../../harness/results/causes.ts";
import type { Status } from "../../harness/results/common-schema.ts";
import { type Cell, cellText, type ShownCause, says, type Table, type Tone } from "../document.ts";
import { describeEvidence } from "../evidence/describe.ts";
import { formatMs, formatNumber, unbroken, visible } from "../format.ts";

/** Columns that a text takes on a terminal, colour codes not counted. */
export const columns = (text: string): number => stringWidth(text);

export function padEnd(text: string, width: number): string {
  return text + " ".repeat(Math.max(0, width - columns(text)));
}

export function padStart(text: string, width: number): string {
  return " ".repeat(Math.max(0, width - columns(text))) + text;
}

/** Breaks at spaces; a word longer than a line is broken where the line ends. */
export function wrap(text: string, width: number): string[] {
  const lines = wrapAnsi(unbroken(text), Math.max(10, width), { hard: true }).split("\n");
  return lines.map((line) => line.replaceAll("\u00a0", " "));
}

/** Wraps a text. The first line begins with `lead`, and the other lines with `indent`. */
export function paragraph(text: string, width: number, indent = "", lead = indent): string {
  const lines = wrap(text, width - columns(indent));
  return lines.map((line, index) => (index === 0 ? lead : indent) + line).join("\n");
}

type Colours = ReturnType<typeof pc.createColors>;

export interface Paint {
  strong(text: string): string;
  quiet(text: string): string;
  link(text: string): string;
  tone(tone: Tone, text: string): string;
  status(status: Status): string;
}

/** Colours of the terminal reports. The caller decides whether there are any (NO_COLOR, FORCE_COLOR, no TTY). */
export function createPaint(colour: boolean): Paint {
  const colours = pc.createColors(colour);
  return {
    strong: colours.bold,
    quiet: colours.dim,
    link: colours.cyan,
    tone: (tone, text) => tones(colours)[tone](text),
    status: (status) => badge(colours, status),
  };
}

function tones(colours: Colours): Record<Tone, (text: string) => string> {
  return {
    plain: (text) => text,
    strong: colours.bold,
    good: colours.green,
    bad: (text) => colours.bold(colours.red(text)),
    quiet: colours.dim,
  };
}

function badge(colours: Colours, status: Status): string {
  const text = ` ${status.toUpperCase()} `;
  if (!colours.isColorSupported) return text.trim();
  const ground = {
    passed: colours.bgGreen,
    failed: colours.bgRed,
    unknown: colours.bgYellow,
    interrupted: colours.bgMagenta,
  }[status];
  return ground(colours.bold(status === "failed" ? colours.white(text) : colours.black(text)));
}

const gap = 3;
const narrowestText = 16;

/**
 * In a table that is wider than the terminal, the longer texts take several lines. Columns for which there is still no room follow below,
 * again beside the first one.
 */
export function renderTable({ head, align, rows }: Table, paint: Paint, width: number): string {
  // Some headings have a second line above them.
  const above = head.map((cell) => (typeof cell === "object" && cell.small ? cell.small : ""));
  const lines = [above, head, ...rows];
  const widths = head.map((_, index) => Math.max(...lines.map((row) => columns(cellText(row[index])))));
  shrinkTexts(widths, align, width);
  return splitColumns(widths, width)
    .map((part) => {
      const line = (row: readonly Cell[]) => renderRow(row, part, widths, align, paint);
      const rule = "─".repeat(part.reduce((sum, index) => sum + widths[index]! + gap, -gap));
      const heads = above.some((text) => text !== "")
        ? [paint.quiet(line(above)), paint.strong(line(head))]
        : [paint.quiet(line(head))];
      return [...heads, paint.quiet(rule), ...rows.map(line)].join("\n");
    })
    .join("\n\n");
}

/** Narrows the text columns until the table fits, the widest column first. */
function shrinkTexts(widths: number[], align: string, width: number): void {
  const total = () => widths.reduce((sum, one) => sum + one + gap, -gap);
  while (total() > width) {
    const longest = Math.max(...widths.filter((_, index) => align[index] === "t"));
    if (longest <= narrowestText) return;
    widths[widths.findIndex((one, index) => one === longest && align[index] === "t")] = longest - 1;
  }
}

/** Which columns stand side by side. */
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
  row: readonly Cell[],
  part: readonly number[],
  widths: readonly number[],
  align: string,
  paint: Paint,
): string {
  const cells = part.map((index) => {
    const cell = row[index] ?? "";
    const lines = align[index] === "t" ? wrap(cellText(cell), widths[index]!) : [cellText(cell)];
    return typeof cell === "string" ? lines : lines.map((line) => paint.tone(cell.tone ?? "plain", line));
  });
  const lines = Array.from({ length: Math.max(...cells.map(({ length }) => length)) }, (_, line) =>
    part.map((index, place) => (align[index] === "r" ? padStart : padEnd)(cells[place]?.[line] ?? "", widths[index]!)),
  );
  return lines.map((one) => one.join(" ".repeat(gap)).trimEnd()).join("\n");
}

const maxEvents = 40;
const maxCauses = 10;

interface Shown {
  /** What the verdict says. It is not repeated. */
  verdictText?: string | undefined;
  /** Without the events that prove it. */
  brief?: boolean;
}

/** What went wrong, a block for each cause with the excerpt of the history that proves it. */
export function renderCauses(causes: readonly ShownCause[], paint: Paint, width: number, shown: Shown = {}): string {
  const left = causes.length - maxCauses;
  return [
    ...causes.slice(0, maxCauses).map((cause) => renderCause(cause, paint, width, shown)),
    ...(left > 0 ? [paint.quiet(`${formatNumber(left)} more findings are in the report.`)] : []),
  ].join("\n\n");
}

function renderCause(cause: ShownCause, paint: Paint, width: number, { verdictText, brief = false }: Shown): string {
  const { arm, why, fix, inherent, findings, steps, example, replay, test } = cause;
  const [{ message }] = findings;
  const sign = inherent ? paint.quiet("•") : paint.tone("bad", "✗");
  const limit = inherent ? " Every lock has this limit, and it does not fail the run." : "";
  const title = paragraph(
    paint.strong(`${visible(arm, 60)}: ${visible(cause.title)}${timesText(cause)}`),
    width,
    "  ",
    `${sign} `,
  );
  const again = replay === undefined ? [] : [`  Again: ${paint.link(visible(replay, 1000))}`];
  // A brief counterexample has no steps and no fix. The page has them.
  if (brief && example !== undefined) return [title, paragraph(visible(why, 1500), width, "  "), ...again].join("\n");
  const said = [
    ...(steps ?? []),
    ...(verdictText === undefined ? [`${why}${limit}`] : []),
    ...(says(verdictText ?? why, message) ? [] : [message]),
    ...(verdictText !== undefined || fix === undefined ? [] : [`Fix: ${fix}`]),
    ...(test === undefined ? [] : [`A regression test with these steps: ${test}, beside the report.`]),
  ];
  return [
    title,
    ...said.map((sentence) => paragraph(visible(sentence, 1500), width, "  ")),
    // If several defects have steps, only the first defect also shows its events.
    ...(brief ? [] : proofLines(cause, paint, width, verdictText !== undefined)),
    paint.quiet(paragraph(`Seen by ${findings.map((found) => visible(tagOf(found))).join(", ")}`, width, "  ")),
    ...again,
  ].join("\n");
}

/** The steps of an example, or the events of the first finding in order. They are indented by four spaces. */
export function proofLines(
  { findings, steps, example }: ShownCause,
  paint: Paint,
  width: number,
  isFirst = false,
): readonly string[] {
  if (example) return example.lines(paint, width);
  if (steps && !isFirst) return [];
  const evidence = findings[0].evidence as readonly Evidence[];
  const { common, events: described } = describeEvidence(evidence.slice(0, maxEvents));
  const times = described.map(({ sinceFirstMs }, index) => (index === 0 ? "0 ms" : `+${formatMs(sinceFirstMs)}`));
  const timeWidth = Math.max(...times.map(columns), 0);
  const actorWidth = Math.max(...described.map(({ actor }) => columns(actor)), 0);
  const indent = " ".repeat(4 + timeWidth + 2 + actorWidth + 2);
  const lines = described.flatMap(({ actor, what, facts, note }, index) => {
    const lead = `    ${padStart(times[index] ?? "", timeWidth)}  ${padEnd(actor, actorWidth)}  `;
    const line = paragraph([what, ...facts].join(", "), width, indent, paint.quiet(lead));
    return note === undefined ? [line] : [line, paint.strong(paragraph(`← ${note}`, width, indent))];
  });
  if (common.length > 0) lines.unshift(paint.quiet(`    ${common.join(", ")}`));
  const more = evidence.length - maxEvents;
  return more > 0 ? [...lines, paint.quiet(`    ... ${formatNumber(more)} more events in the result file`)] : lines;
}
