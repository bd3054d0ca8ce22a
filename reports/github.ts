import type { CompareResult } from "../harness/results/compare-schema.ts";
import type { MatrixResult } from "../harness/results/matrix-schema.ts";
import type { Result } from "../harness/results/result-schema.ts";
import { findMarkedSource, formatDefectTitle } from "./defects/defect.ts";
import { listComparedDefects, listDefects } from "./defects/list.ts";
import type { BuiltInReporter } from "./document.ts";
import { readLineNumber } from "./evidence/source.ts";
import { escapeAndTruncate } from "./format.ts";
import { describeRowBriefly, listComparisonRows } from "./summary/compare-rows.ts";
import { matrixCellStatusImpacts } from "./summary/matrix.ts";
import { verdictWordingOf } from "./summary/verdict.ts";

export const githubReporter: BuiltInReporter = {
  name: "github",
  summary: "Annotations for GitHub Actions: an error for each new defect or regression",
  writes: "stdout",
  onResult: (result) => {
    const news = [...annotateDefects(result), ...annotationsByKind(result)];
    const isExplained = result.status === "failed" && news.length > 0;
    return { stdout: renderGithubAnnotations(isExplained ? news : [...verdictAnnotations(result), ...news]) };
  },
};

/** Annotates each new defect at the source line where it was observed. */
function annotateDefects(result: Result): Annotation[] {
  return (result.kind === "compare" ? listComparedDefects(result) : listDefects(result)).map((defect) => {
    const { notes, output = [], trigger, fix, replay = result.replay } = defect;
    const source = findMarkedSource(defect);
    const file = source?.pathInRepository;
    const said = [...(notes.length > 0 ? notes : output.slice(0, 1)), trigger, fix && `Fix: ${fix}`];
    return {
      level: "error",
      title: formatDefectTitle(defect),
      message: [...said, `Run it again: ${replay}`].filter(Boolean).join(" "),
      ...(source && file !== undefined && { at: { file, line: readLineNumber(source) } }),
    };
  });
}

/** Annotations for result kinds without a property table. */
function annotationsByKind(result: Result): Annotation[] {
  if (result.kind === "matrix") return matrixAnnotations(result);
  return result.kind === "compare" ? compareAnnotations(result) : [];
}

/** Creates an error for each lock and case that fails `harness matrix`. */
function matrixAnnotations(result: MatrixResult): Annotation[] {
  const weightOf = matrixCellStatusImpacts(result);
  return result.cells
    .filter((cell) => weightOf(cell) === "fails")
    .map(({ lock, scenario, verdict, reason }) => ({
      level: "error",
      title: `${lock} in ${scenario}: ${verdict}`,
      message: reason,
    }));
}

function compareAnnotations(result: CompareResult): Annotation[] {
  const hasDefects = listComparedDefects(result).length > 0;
  return listComparisonRows(result)
    .filter(({ word, failure }) => word === "worse" && !(hasDefects && failure?.change === "appeared"))
    .map((row) => ({ level: "error", title: `Worse: ${row.name}`, message: describeRowBriefly(row) }));
}

/** Creates the GitHub annotation for a run's verdict. A passing run gets none. */
function verdictAnnotations(result: Result): Annotation[] {
  const { kind, status } = result;
  if (status === "passed") return [];
  const { headline, reason = "", fix = "", next } = verdictWordingOf(result);
  const level = status === "failed" ? "error" : "warning";
  const message = [headline, reason, fix, next?.text, next?.command ?? `Run it again: ${result.replay}`]
    .filter(Boolean)
    .join(" ");
  return [{ level, title: `Holdfast ${kind}: ${status}`, message }];
}

interface Annotation {
  level: "error" | "warning";
  title: string;
  message: string;
  at?: { file: string; line: number };
}

const most = 10;

/**
 * Workflow commands of GitHub Actions. GitHub shows ten of each level for a step. The last one says how many more there
 * are.
 */
export function renderGithubAnnotations(annotations: readonly Annotation[]): string {
  return (["error", "warning"] as const)
    .flatMap((level) => {
      const all = annotations.filter((annotation) => annotation.level === level);
      if (all.length <= most) return all;
      const left = all.length - most + 1;
      return [...all.slice(0, most - 1), { level, title: "Holdfast", message: `${left} more; see the report.` }];
    })
    .map(({ level, title, message, at }: Annotation) => {
      const where = at ? `file=${property(at.file)},line=${at.line},` : "";
      return `::${level} ${where}title=${property(title)}::${data(escapeAndTruncate(message, 1000))}\n`;
    })
    .join("");
}

function data(text: string): string {
  return text.replaceAll("%", "%25").replaceAll("\r", "%0D").replaceAll("\n", "%0A");
}

function property(text: string): string {
  return data(escapeAndTruncate(text, 200)).replaceAll(":", "%3A").replaceAll(",", "%2C");
}
