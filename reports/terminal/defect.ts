// Prints a defect as a compiler prints an error. Markdown, JUnit and assertion messages use the same text.
import { type Defect, type DefectStep, findMarkedSource, formatDefectTitle, labelSteps } from "../defects/defect.ts";
import type { TerminalStyles } from "../document.ts";
import { readLineNumber, shortenPlace } from "../evidence/source.ts";
import { escapeAndTruncate, plural } from "../format.ts";
import { cutToWidth, padEnd, padStart, terminalWidthOf, wrapParagraph } from "./text.ts";

const INDENT = "   ";
const LABEL_WIDTH = 9;
const MAX_TITLES = 20;
/** Beyond this many steps, those that are only context are omitted. */
const USUAL_STEPS = 10;
/** Beyond this many steps, the middle is omitted, except for its faults and annotated steps. */
const MAX_STEPS = 20;

/** Prints the first `inFull` defects completely, and the others by their titles and the commands that accept them. */
export function renderDefects(defects: readonly Defect[], paint: TerminalStyles, width: number, inFull = 2): string {
  const titles = defects
    .slice(inFull, inFull + MAX_TITLES)
    .flatMap((defect) => [renderTitle(defect, paint, width), ...renderCommand("Accept", defect.accept, paint)]);
  const left = defects.length - inFull - MAX_TITLES;
  if (left > 0) titles.push(paint.quiet(`The report has ${plural(left, "more defect")}.`));
  return joinParagraphs([...defects.slice(0, inFull).map((defect) => [renderDefect(defect, paint, width)]), titles]);
}

const joinParagraphs = (paragraphs: readonly (readonly string[])[]): string =>
  paragraphs.flatMap((lines) => (lines.length > 0 ? lines.join("\n") : [])).join("\n\n");

const renderLabel = (name: string, paint: TerminalStyles): string =>
  INDENT + paint.strong(padEnd(`${name}:`, LABEL_WIDTH));

/** A command is never wrapped, so that it can be copied. */
const renderCommand = (name: string, text: string | undefined, paint: TerminalStyles): string[] =>
  text ? [renderLabel(name, paint) + paint.link(escapeAndTruncate(text, 2000))] : [];

function renderDefect(defect: Defect, paint: TerminalStyles, width: number): string {
  const { notes, output = [], trigger, contrast, fix, replay, accept } = defect;
  const label = (name: string) => renderLabel(name, paint);
  const sentence = (name: string, text: string | undefined) =>
    text ? wrapParagraph(escapeAndTruncate(text, 1500), width, INDENT + " ".repeat(LABEL_WIDTH), label(name)) : [];
  return joinParagraphs([
    [renderTitle(defect, paint, width)],
    [renderCodeAndSteps(defect, paint, width) || []].flat(),
    [
      notes.map((note) => wrapParagraph(escapeAndTruncate(note, 1500), width, INDENT)),
      output.map((line) => wrapParagraph(escapeAndTruncate(line, 1000), width, INDENT + /^ {0,20}/.exec(line)![0])),
      sentence("Trigger", trigger),
      sentence("Passes", contrast),
      sentence("Fix", fix),
      renderCommand("Replay", replay, paint),
      renderCommand("Accept", accept, paint),
    ].flat(),
  ]);
}

function renderTitle(defect: Defect, paint: TerminalStyles, width: number): string {
  const title = escapeAndTruncate(formatDefectTitle(defect), 600);
  const lines = wrapParagraph(paint.tone(defect.isTolerated ? "strong" : "bad", title), width, INDENT, "").split("\n");
  if (defect.place === undefined) return lines.join("\n");
  const place = paint.link(escapeAndTruncate(defect.place, 300));
  const last = lines.pop()!;
  return [...lines, alignRight(last, place, width, 1) ?? `${last}\n${INDENT}${place}`].join("\n");
}

/** Puts `right` at the end of the line. Undefined if there is no room for it. */
function alignRight(left: string, right: string, width: number, gap = 2): string | undefined {
  const room = width - terminalWidthOf(left);
  return room >= terminalWidthOf(right) + gap ? left + padStart(right, room) : undefined;
}

export const renderCodeAndSteps = (defect: Defect, paint: TerminalStyles, width: number): string =>
  joinParagraphs([renderExcerpt(defect, paint, width), renderSteps(defect.steps, paint, width)]);

/** The marked source line, with one line on each side. */
function renderExcerpt(defect: Defect, paint: TerminalStyles, width: number): string[] {
  const source = findMarkedSource(defect);
  if (!source) return [];
  const marked = readLineNumber(source);
  const shown = source.lines
    .map((text, index) => ({ text, number: source.firstLine + index }))
    .filter(({ text, number }) => Math.abs(number - marked) <= 1 && text.trim() !== "");
  const margin = Math.min(...shown.map(({ text }) => text.search(/\S/)));
  return shown.map(({ text, number }) => {
    const gutter = `${number === marked ? ">" : " "} ${padStart(`${number}`, `${marked + 1}`.length)} | `;
    const line = cutToWidth(INDENT + gutter + escapeAndTruncate(text.slice(margin), 400), width);
    return number === marked ? paint.strong(line) : paint.quiet(line);
  });
}

function chooseSteps(steps: readonly DefectStep[]): DefectStep[] {
  const surplus = steps.filter(({ isContext }) => isContext).slice(0, Math.max(0, steps.length - USUAL_STEPS));
  // Omitting a single step would save no line.
  const omitted = new Set(surplus.length > 1 ? surplus : []);
  return steps
    .filter((step) => !omitted.has(step))
    .filter(
      (step, at, { length }) =>
        step.isFault || step.note || step.isEffect || step.isDecisive || Math.min(at, length - 1 - at) < MAX_STEPS / 2,
    )
    .slice(-2 * MAX_STEPS);
}

function renderSteps(all: readonly DefectStep[], paint: TerminalStyles, width: number): string[] {
  const steps = chooseSteps(all);
  const labels = labelSteps(all).filter((_, index) => steps.includes(all[index]!));
  const actors = steps.map(({ actor, isFault }) => (isFault ? "FAULT" : cutToWidth(escapeAndTruncate(actor), 16)));
  const [labelWidth, actorWidth] = [labels, actors].map((column) => Math.max(...column.map(terminalWidthOf)));
  const lines = steps.map((step, index) => {
    const actor = paint.tone(step.isFault ? "bad" : "plain", padEnd(actors[index]!, actorWidth!));
    const lead = `${INDENT}${paint.quiet(padStart(labels[index]!, labelWidth!))}  ${actor}  `;
    const line = lead + renderStepText(step, paint, width - terminalWidthOf(lead));
    return (step.place && alignRight(line, paint.quiet(shortenPlace(step.place)), width)) || line;
  });
  const left = all.length - steps.length;
  return left > 0 ? [...lines, paint.quiet(`${INDENT}(${plural(left, "more step")} in the report)`)] : lines;
}

/** Fits a step and its note on one line. If both are long, the note gets two fifths of it. */
function renderStepText({ actor, text, isFault, note }: DefectStep, paint: TerminalStyles, width: number): string {
  const victim = isFault && actor ? `${actor}${/^(was|got|had|goes|restarts|never|is) /.test(text) ? "" : ":"} ` : "";
  const what = escapeAndTruncate(victim + text, 1000);
  if (note === undefined) return cutToWidth(what, width);
  const noteWidth = Math.max(width - terminalWidthOf(what), Math.floor(0.4 * width));
  const remark = cutToWidth(`  ← ${escapeAndTruncate(note, 1000)}`, noteWidth);
  return cutToWidth(what, width - terminalWidthOf(remark)) + paint.strong(remark);
}
