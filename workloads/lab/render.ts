import { styleText } from "node:util";
import wrapAnsi from "wrap-ansi";
import type { MugRow, PlayedPolicies, PolicyOutcome } from "./policies.ts";
import {
  LAB_NAMES,
  LAB_REGIONS,
  type LabRegion,
  type PlayedScene,
  type PlayedStep,
  type RegionSnapshot,
} from "./scene.ts";

interface LabRenderOptions {
  color: boolean;
  /** The terminal's width. Below 72 columns, the regions are stacked instead of side by side. */
  width: number;
}

/** A lesson result to render: a step-by-step scene, or the comparison of conflict policies. */
type Played = PlayedScene | PlayedPolicies;

const FORMATS = ["bold", "dim", "italic", "underline", "green", "yellow", "red", "cyan"] as const;
type Colors = Record<(typeof FORMATS)[number], (text: string) => string>;

function createColors(isOn: boolean): Colors {
  const styles = FORMATS.map((format) => [
    format,
    (text: string) => (isOn ? styleText(format, text, { validateStream: false }) : text),
  ]);
  return Object.fromEntries(styles);
}

/** One line of a region's column. `style` is applied after padding, so that colour codes do not affect the width. */
interface Cell {
  text: string;
  style: (text: string) => string;
}

const INDENT = "    ";
const GAP = "   ";
const STACK_BELOW = 72;
const MAX_WIDTH = 110;

/** The whole scene as plain text, ready for stdout. */
export function renderLab(played: Played, options: LabRenderOptions): string {
  return `${renderLabSteps(played, options).join("\n")}\n`;
}

/**
 * Renders a scene in chunks, between which the reader can pause: the introduction, each step or table row, and the
 * conclusion.
 */
export function renderLabSteps(played: Played, { color, width }: LabRenderOptions): string[] {
  const colors = createColors(color);
  const usable = Math.max(30, Math.min(width, MAX_WIDTH));
  const middle =
    "steps" in played
      ? played.steps.map((step) => renderStep(step, colors, usable))
      : played.outcomes.map((outcome) => renderOutcome(outcome, colors, usable));
  const moral = hangingIndent("  => ", "     ", played.moral, usable).map(colors.cyan);
  return [opening(played, colors, usable), ...middle, [...moral, ""].join("\n")];
}

function renderOutcome({ policy, rows, lost, refused, cost }: PolicyOutcome, colors: Colors, width: number): string {
  const row = ({ price, stock, tags }: MugRow) => `price ${price}, stock ${stock}, tags [${tags.join(", ")}]`;
  const same = row(rows.fra) === row(rows.cai);
  const entry = (label: string, text: string) =>
    hangingIndent(`${INDENT}${label.padEnd(9)}  `, " ".repeat(15), text, width);
  return [
    colors.bold(policy),
    ...(same ? entry("both show", row(rows.fra)) : LAB_REGIONS.flatMap((at) => entry(LAB_NAMES[at], row(rows[at])))),
    ...entry("lost", lost.length === 0 ? "nothing" : lost.join(", ")).map(
      lost.length === 0 ? colors.green : colors.red,
    ),
    ...entry("refused", refused.length === 0 ? "nothing" : refused.join(", ")),
    ...entry("waits for", cost === "none" ? "nobody" : cost),
    "",
  ].join("\n");
}

function opening({ id, title, setting }: Played, colors: Colors, width: number): string {
  const heading = `Scene ${id}: ${title}`;
  return [
    ...wrap(heading, width).map(colors.bold),
    colors.dim("─".repeat(Math.min(heading.length, width))),
    ...setting.flatMap((paragraph) => [...wrap(paragraph, width), ""]),
  ].join("\n");
}

function renderStep(step: PlayedStep, colors: Colors, width: number): string {
  const number = `${step.number}.`.padEnd(INDENT.length);
  return [
    ...hangingIndent(number, INDENT, step.say, width).map(colors.bold),
    ...regions(step, colors, width).map((line) => (INDENT + line).trimEnd()),
    ...(step.why === undefined ? [] : hangingIndent(`${INDENT}~ `, `${INDENT}  `, step.why, width).map(colors.italic)),
    "",
  ].join("\n");
}

function regions(step: PlayedStep, colors: Colors, width: number): string[] {
  if (nothingMoved(step)) return [linkLine(step, colors)];
  if (width < STACK_BELOW) {
    const inner = width - INDENT.length;
    const [fra, cai] = LAB_REGIONS.map((region) => column(region, step[region], colors, inner));
    return [...(fra ?? []), { text: step.link === "up" ? "|" : "x  link down", style: colors.dim }, ...(cai ?? [])].map(
      ({ text, style }) => style(text),
    );
  }
  const link = step.link === "up" ? "<==>" : "<xx>";
  const inner = Math.floor((width - INDENT.length - link.length - 2 * GAP.length) / 2);
  const [left, right] = LAB_REGIONS.map((region) => column(region, step[region], colors, inner)) as [Cell[], Cell[]];
  const linkStyle = step.link === "up" ? colors.green : colors.red;
  return Array.from({ length: Math.max(left.length, right.length) }, (_, row) => {
    const middle = row === 0 ? linkStyle(link) : " ".repeat(link.length);
    return padded(left[row], inner) + GAP + middle + GAP + padded(right[row], inner);
  });
}

/** Whether a step changed neither region, in which case only the network link's state is printed. */
function nothingMoved({ number, fra, cai }: PlayedStep): boolean {
  const isStill = (region: RegionSnapshot) =>
    region.changed.length === 0 && region.answer === undefined && !region.clockMoved;
  return number > 0 && isStill(fra) && isStill(cai);
}

function linkLine({ link }: PlayedStep, colors: Colors): string {
  const [left, right] = LAB_REGIONS.map((region) => LAB_NAMES[region]);
  return link === "up" ? colors.green(`${left} <==> ${right}`) : colors.red(`${left} <xx> ${right}`);
}

function column(region: LabRegion, snapshot: RegionSnapshot, colors: Colors, width: number): Cell[] {
  const name = LAB_NAMES[region];
  const clock = `wall clock ${snapshot.wallMs}`;
  const head = name + clock.padStart(Math.max(clock.length + 1, width - name.length));
  const labels = Math.max(...snapshot.lines.map(({ label }) => label.length));
  const plain = (text: string) => text;
  const cells: Cell[] = [{ text: head, style: colors.underline }];
  for (const { label, value, inside } of snapshot.lines) {
    const changed = snapshot.changed.includes(label);
    const first = `${changed ? "* " : "  "}${label.padEnd(labels)}  `;
    const rest = " ".repeat(first.length);
    for (const text of hangingIndent(first, rest, value, width))
      cells.push({ text, style: changed ? colors.green : plain });
    if (inside === undefined) continue;
    for (const text of hangingIndent(rest, rest, inside, width)) cells.push({ text, style: colors.dim });
  }
  if (snapshot.answer !== undefined) {
    const { kind, text } = snapshot.answer;
    const style = { accepted: colors.green, refused: colors.red, alert: colors.yellow }[kind];
    const word = { accepted: "", refused: "refused, ", alert: "refused with an alert, " }[kind];
    for (const line of hangingIndent("  -> ", "     ", word + text, width)) cells.push({ text: line, style });
  }
  return cells;
}

function padded(cell: Cell | undefined, width: number): string {
  if (cell === undefined) return " ".repeat(width);
  return cell.style(cell.text) + " ".repeat(Math.max(0, width - cell.text.length));
}

/** Breaks a text at spaces into lines of at most `width` characters; a longer word has a line of its own. */
const wrap = (text: string, width: number): string[] => wrapAnsi(text, width).split("\n");

/** Wraps a text with a hanging indent: `first` is the prefix of the first line, and `rest` of the other lines. */
export function hangingIndent(first: string, rest: string, text: string, width: number): string[] {
  return wrap(text, Math.max(1, width - rest.length)).map((line, at) => (at === 0 ? first : rest) + line);
}
