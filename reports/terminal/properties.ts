import { includesIgnoringCase, type TerminalStyles } from "../document.ts";
import {
  PROPERTY_STATE_SYMBOLS,
  type PropertyGroup,
  type PropertyRow,
  type PropertyTable,
} from "../summary/properties.ts";
import { terminalWidthOf, wrapParagraph } from "./text.ts";

const maxEvidenceLines = 12;
const MAX_LEFT_OUT_LINES = 3;

/**
 * Prints the passed properties on a shared line, and each other property on its own line with the reason.
 * @param alreadySaid text shown elsewhere, whose reasons are not repeated
 */
export function renderPropertyResults(
  table: PropertyTable,
  paint: TerminalStyles,
  width: number,
  alreadySaid = "",
): string {
  const signed = ({ state, name }: PropertyRow) =>
    `${paint.tone(PROPERTY_STATE_SYMBOLS[state].tone, PROPERTY_STATE_SYMBOLS[state].sign)} ${name}`;
  const renderGroup = ({ arm, rows, tested }: PropertyGroup) => {
    const held = rows.filter(({ state }) => state === "held");
    // Untested properties usually share one reason, so group them.
    const others = Map.groupBy(
      rows.filter(({ state }) => state !== "held"),
      ({ state, detail, evidence }) => [state, detail, ...evidence].join("\n"),
    );
    return [
      ...(arm === undefined ? [] : [paint.strong(wrapParagraph(arm, width))]),
      ...flow(held.map(signed), width),
      ...(held.length === 0 || tested === "" ? [] : [paint.quiet(wrapParagraph(tested, width, "  "))]),
      ...[...others.values()].flatMap((same) => {
        const { state, detail, evidence } = same[0]!;
        const reason = includesIgnoringCase(alreadySaid, detail) ? "" : ` ${detail}`;
        const left = evidence.length - maxEvidenceLines;
        return [
          wrapParagraph(
            `${same.map((row) => unbreakable(signed(row))).join("  ")}: ${state}.${reason}`,
            width,
            "  ",
            "",
          ),
          ...evidence.slice(0, maxEvidenceLines).map((line) => wrapParagraph(line, width, "      ", "    ")),
          ...(left > 0 ? [paint.quiet(`    ... ${left} more lines in the report`)] : []),
        ];
      }),
    ];
  };
  return [
    ...joinAlike(table.groups).flatMap(renderGroup),
    ...(table.leftOut === undefined ? [] : [paint.quiet(renderLeftOut(table.leftOut, width))]),
    ...table.limits.map((limit) => wrapParagraph(`Not guaranteed: ${limit}`, width, "  ", "")),
    ...table.assumptions.map((line) => wrapParagraph(`Assumed: ${line}`, width, "  ", "")),
    ...table.known.map(({ label, text }) => wrapParagraph(`${label}: ${text}`, width, "  ", "")),
  ].join("\n");
}

/** Shows as many of the untested items as fit in three lines. The report has all of them. */
function renderLeftOut(sentence: string, width: number): string {
  const items = sentence.split("; ");
  const render = (count: number) => {
    const more = count < items.length ? ` (${items.length - count} more in the report).` : "";
    return wrapParagraph(items.slice(0, count).join("; ") + more, width, "  ", "");
  };
  let count = items.length;
  while (count > 1 && render(count).split("\n").length > MAX_LEFT_OUT_LINES) count -= 1;
  return render(count);
}

export const unbreakable = (text: string): string => (text.length > 30 ? text : text.replaceAll(" ", "\u00a0"));

/** Merges the locks or data types that passed the same properties into one group, so that many fit on a screen. */
function joinAlike(groups: readonly PropertyGroup[]): PropertyGroup[] {
  const alike = Map.groupBy(groups, ({ arm, rows }) =>
    rows.every(({ state }) => state === "held") ? rows.map(({ name }) => name).join("\n") : `\n${arm}`,
  );
  return [...alike.values()].map((same) => {
    const first = same[0]!;
    if (same.length === 1) return first;
    const tested = same.every((one) => one.tested === first.tested) && first.tested ? `each: ${first.tested}` : "";
    return { ...first, arm: same.map(({ arm }) => arm).join(", "), tested };
  });
}

/** Puts as many items on a line as fit, and breaks none unless it is longer than a line. */
function flow(items: readonly string[], width: number): string[] {
  const lines: string[] = [];
  for (const item of items) {
    const last = lines.at(-1);
    if (last !== undefined && terminalWidthOf(last) + 2 + terminalWidthOf(item) <= width)
      lines[lines.length - 1] = `${last}  ${item}`;
    else lines.push(item);
  }
  return lines.map((line) => (terminalWidthOf(line) > width ? wrapParagraph(line, width, "  ", "") : line));
}
