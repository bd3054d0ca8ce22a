import type { FailureCause } from "../../harness/results/causes.ts";
import type { MatrixCell, MatrixResult } from "../../harness/results/matrix-schema.ts";
import type { Defect } from "../defects/defect.ts";
import { describeCause } from "../defects/history.ts";
import { type ReportBlock, type ReportDocument, type ReportTable, repeatColumn } from "../document.ts";
import { groupFindingsByCause } from "../evidence/describe.ts";
import { clipFaultsToEvidence } from "../evidence/lanes.ts";
import { escapeAndTruncate, formatDuration, formatNumber, joinWithAnd } from "../format.ts";
import { copyableCommand, renderCollapsibleSection, renderOnExpand, scrollableRegion } from "../html/components.ts";
import { renderDefectCards } from "../html/defect.ts";
import { html, type Markup, sanitizeName } from "../html/markup.ts";
import {
  deliberatelyBrokenLocks,
  describeFailedChecks,
  describeMatrixSetup,
  findMatrixCell,
  hasPassOrFailVerdict,
  isFailedMatrixCell,
  MATRIX_VERDICT_LABELS,
} from "../summary/matrix.ts";

type Lock = MatrixResult["locks"][number];
type Scenario = MatrixResult["scenarios"][number];

const signs = Object.values(MATRIX_VERDICT_LABELS)
  .map(({ sign, word }) => `${sign} ${word}`)
  .join(", ");

/** Builds the report of `harness matrix`: a grid of verdicts by lock and scenario, followed by the failures. */
export function buildMatrixReport(result: MatrixResult): ReportDocument {
  const { locks, scenarios, selfTest = [] } = result;
  const honest = locks.filter(({ brokenOnPurpose }) => !brokenOnPurpose);
  const broken = locks.filter(({ brokenOnPurpose }) => brokenOnPurpose);
  return {
    kind: "matrix",
    setting: describeMatrixSetup(result),
    evidence: [],
    sections: [
      { id: "grid", title: "Locks and cases", lead: signs, blocks: gridOf(result, honest) },
      {
        id: "on-purpose",
        title: "Broken on purpose",
        lead: `These deliberately broken locks validate the checks: each must fail at least one case.${honest.length === 0 ? ` ${signs}` : ""}`,
        blocks: gridOf(result, broken),
      },
      { id: "self-test", title: "Self-test", blocks: selfTest.length > 0 ? [{ table: selfTestTable(selfTest) }] : [] },
      {
        id: "cells",
        title: "What happened",
        blocks: [{ picture: () => cellEvidence(result), instead: { defects: causesOfCells(result) } }],
      },
      { id: "open", title: "Without evidence", blocks: [{ list: withoutEvidence(result) }] },
      {
        id: "scenarios",
        title: "Cases and locks",
        blocks: [
          { details: "What happens in each case", blocks: [{ table: summaries("Case", scenarios) }] },
          { details: "What each lock is", blocks: [{ table: summaries("Lock", locks) }] },
        ],
      },
    ],
  };
}

const gridOf = (result: MatrixResult, locks: readonly Lock[]): ReportBlock[] =>
  locks.length === 0
    ? []
    : [{ picture: () => matrixGrid(result, locks), instead: { table: gridTable(result, locks) } }];

const gridTable = (result: MatrixResult, locks: readonly Lock[]): ReportTable => ({
  head: ["Case", ...locks.map(({ name }) => escapeAndTruncate(name, 40))],
  align: ["left", ...repeatColumn("text", locks.length)],
  rows: result.scenarios.map(({ name }) => [
    escapeAndTruncate(name, 60),
    ...locks.map((lock) => {
      const cell = findMatrixCell(result, lock.name, name);
      if (cell === undefined) return "";
      const { sign, tone } = MATRIX_VERDICT_LABELS[cell.verdict];
      return { text: `${sign} ${cell.checks.map((check) => escapeAndTruncate(check, 40)).join(", ")}`.trim(), tone };
    }),
  ]),
});

/**
 * The failure causes, most frequent first, each illustrated by one lock/scenario pair. Deliberately broken locks are
 * excluded.
 */
function causesOfCells(result: MatrixResult): Defect[] {
  const onPurpose = deliberatelyBrokenLocks(result);
  const groups = new Map<string, { cell: MatrixCell; cause: FailureCause }[]>();
  for (const cell of result.cells) {
    const [cause] = groupFindingsByCause(cell.evidence);
    if (cause === undefined || onPurpose.has(cell.lock)) continue;
    groups.set(cause.title, [...(groups.get(cause.title) ?? []), { cell, cause }]);
  }
  return [...groups.values()]
    .toSorted((a, b) => b.length - a.length)
    .map(([first, ...others]) => {
      const defect = describeCause(first!.cause);
      const also = `It also happened to ${joinWithAnd(others.map(({ cell }) => nameOf(cell)))}.`;
      const notes = others.length > 0 ? [...defect.notes, also] : defect.notes;
      return { ...defect, subject: nameOf(first!.cell), notes, replay: first!.cell.replay };
    });
}

const withoutEvidence = ({ cells }: MatrixResult): string[] =>
  cells
    .filter(({ verdict, evidence }) => verdict !== "held" && verdict !== "not-applicable" && evidence.length === 0)
    .map(
      (cell) => `${MATRIX_VERDICT_LABELS[cell.verdict].sign} ${nameOf(cell)}: ${escapeAndTruncate(cell.reason, 300)}`,
    );

const nameOf = ({ lock, scenario }: MatrixCell): string =>
  `${escapeAndTruncate(lock, 60)} in ${escapeAndTruncate(scenario, 60)}`;

const selfTestTable = (cases: NonNullable<MatrixResult["selfTest"]>): ReportTable => ({
  head: ["Lock", "Case", "To be found by", "Verdict"],
  align: ["left", "left", "text", "left"],
  rows: cases.map(({ lock, scenario, checks, verdict }) => [
    escapeAndTruncate(lock, 60),
    escapeAndTruncate(scenario, 60),
    checks.map((check) => escapeAndTruncate(check, 40)).join(", ") || "nothing",
    { text: verdict, tone: verdict === "as expected" ? "good" : verdict === "not reached" ? "plain" : "bad" },
  ]),
});

const summaries = (what: string, all: readonly { name: string; summary: string }[]): ReportTable => ({
  head: [what, "Summary"],
  align: ["left", "text"],
  rows: all.map(({ name, summary }) => [escapeAndTruncate(name, 60), escapeAndTruncate(summary, 400)]),
});

const maxCells = 1_000;

/** A grid with a row for each scenario and a column for each lock. On a phone, each lock has a list instead. */
function matrixGrid(result: MatrixResult, locks: readonly Lock[]): Markup {
  const head = html`<tr><th scope="col">Case</th>${locks.map(({ name: lock }) => html`<th scope="col"><span>${sanitizeName(lock, 40)}</span></th>`)}</tr>`;
  const groups = [...scenariosByCause(result, locks)].map(
    ([cause, scenarios]) =>
      html`<tbody><tr class="cause"><th scope="colgroup" colspan="${locks.length + 1}">${cause}</th></tr>${scenarios.map((scenario) => gridRow(result, locks, scenario))}</tbody>`,
  );
  const differing =
    locks.length > 1 && html`<label class="only"><input type="checkbox"> Only cases in which the locks differ</label>`;
  const lists = locks.map(({ name: lock }) => lockList(result, lock));
  return html`<div class="wide grid">${differing}${scrollableRegion("Locks and cases", html`<table class="grid-table sticky"><thead>${head}</thead>${groups}</table>`)}</div><div class="narrow">${lists}</div>`;
}

function gridRow(result: MatrixResult, locks: readonly Lock[], scenario: Scenario): Markup {
  const cells = locks.map(({ name: lock }) => findMatrixCell(result, lock, scenario.name));
  const verdicts = new Set(
    cells.flatMap((cell) => (cell === undefined || cell.verdict === "not-applicable" ? [] : cell.verdict)),
  );
  return html`<tr${verdicts.size < 2 && html` class="alike"`}><th scope="row">${sanitizeName(scenario.name)}</th>${cells.map((cell) => html`<td>${cell && mark(result, cell)}</td>`)}</tr>`;
}

/** Groups the scenarios by their most frequent cause. Scenarios without a finding come last. */
function scenariosByCause(result: MatrixResult, locks: readonly Lock[]): Map<string, Scenario[]> {
  const groups = new Map<string, Scenario[]>();
  for (const scenario of result.scenarios) {
    const titles = locks.flatMap(({ name: lock }) => {
      const cell = findMatrixCell(result, lock, scenario.name);
      return cell !== undefined && isFailedMatrixCell(cell)
        ? (groupFindingsByCause(cell.evidence)[0]?.title ?? MATRIX_VERDICT_LABELS[cell.verdict].word)
        : [];
    });
    const times = (title: string) => titles.filter((one) => one === title).length;
    const [most = nothingBroke] = titles.toSorted((a, b) => times(b) - times(a));
    const cause = times(most) === titles.length ? most : `${most}, and other findings`;
    groups.set(cause, [...(groups.get(cause) ?? []), scenario]);
  }
  return new Map([...groups].sort(([a], [b]) => Number(a === nothingBroke) - Number(b === nothingBroke)));
}

const nothingBroke = "No finding";

/**
 * Renders the verdict symbol for one lock and scenario in the matrix grid. It links to the evidence, if there is any.
 */
function mark(result: MatrixResult, cell: MatrixCell): Markup {
  const { sign, word } = MATRIX_VERDICT_LABELS[cell.verdict];
  const content = html`<span aria-hidden="true">${sign}</span><span class="sr">${sanitizeName(cell.lock)} in ${sanitizeName(cell.scenario)}: ${word} ${describeFailedChecks(cell)}</span>`;
  const index = result.cells.indexOf(cell);
  return opens(cell) && index < maxCells
    ? html`<a class="chip v-${cell.verdict}" href="#cell-${index}">${content}</a>`
    : html`<span class="chip v-${cell.verdict}">${content}</span>`;
}

function lockList(result: MatrixResult, lock: string): Markup {
  const cells = result.cells.filter((cell) => cell.lock === lock);
  const bad = cells.filter(isFailedMatrixCell).length;
  const items = cells.map(
    (cell) =>
      html`<li>${mark(result, cell)} ${sanitizeName(cell.scenario)} <span class="quiet">${describeFailedChecks(cell)}</span></li>`,
  );
  const said = bad === 0 ? "no finding" : `${bad} of ${cells.filter(hasPassOrFailVerdict).length} broke`;
  return renderCollapsibleSection(
    html`<strong>${sanitizeName(lock, 40)}</strong> ${said}`,
    html`<ul class="cells">${items}</ul>`,
  );
}

function opens(cell: MatrixCell): boolean {
  return cell.evidence.length > 0 || isFailedMatrixCell(cell) || cell.verdict === "unknown";
}

/**
 * Renders the evidence behind the matrix's verdicts. Clicking a verdict in the grid opens its evidence in a side panel.
 */
function cellEvidence(result: MatrixResult): Markup {
  const shown = result.cells.flatMap((cell, index) => (opens(cell) && index < maxCells ? [{ cell, index }] : []));
  if (shown.length === 0) return html``;
  const items = shown.map(({ cell, index }) => {
    const { sign, word } = MATRIX_VERDICT_LABELS[cell.verdict];
    const evidence = renderDefectCards(
      groupFindingsByCause(cell.evidence).map((cause) =>
        describeCause(cause, { faults: clipFaultsToEvidence(cell.faults ?? [], cause.findings[0]) }),
      ),
      `cell-${index}-`,
    );
    const summary = html`<span class="chip v-${cell.verdict}">${sign} ${word}</span> <strong>${sanitizeName(cell.lock)}</strong> in <strong>${sanitizeName(cell.scenario)}</strong> <span class="quiet">${describeFailedChecks(cell)}</span>`;
    const content = html`${cell.evidence.length === 0 && html`<p>${cell.reason}</p>`}${evidence}${copyableCommand(cell.replay)}<p class="small quiet">The cell took ${formatDuration(cell.durationMs)}.</p>`;
    return html`<details id="cell-${index}" class="cell-evidence"><summary>${summary}</summary><a class="close" href="#cells">Close</a>${renderOnExpand(content)}</details>`;
  });
  const left = result.cells.length - maxCells;
  return html`${items}${left > 0 && html`<p class="quiet">The evidence for ${formatNumber(left)} more cells is in result.json.</p>`}`;
}
