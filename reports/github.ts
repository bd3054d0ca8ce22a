import type { CompareResult } from "../harness/results/compare-schema.ts";
import type { MatrixResult } from "../harness/results/matrix-schema.ts";
import type { Result } from "../harness/results/result-schema.ts";
import type { BuiltInReporter } from "./document.ts";
import { buildReportDocument } from "./documents/registry.ts";
import { readLineNumber } from "./evidence/source.ts";
import { escapeAndTruncate } from "./format.ts";
import { formatMetricWithChange } from "./summary/compare.ts";
import { deliberatelyBrokenLocks, matrixCellStatusImpacts } from "./summary/matrix.ts";
import { propertyTableOf } from "./summary/properties.ts";
import { verdictWordingOf } from "./summary/verdict.ts";

export const githubReporter: BuiltInReporter = {
  name: "github",
  summary:
    "Annotations for GitHub Actions: an error for each violated property, a warning for each that was not tested",
  writes: "stdout",
  onResult: (result) => {
    const warnings = result.warnings.map((message): Annotation => ({ level: "warning", title: "Holdfast", message }));
    const all = [...verdictAnnotations(result), ...annotateSources(result), ...annotationsOf(result), ...warnings];
    return { stdout: renderGithubAnnotations(all) };
  },
};

/** Annotates each source line where a fault was injected or a property was violated. */
function annotateSources(result: Result): Annotation[] {
  if (result.kind === "simulation" && result.simulations) return result.simulations.flatMap(annotateSources);
  return (buildReportDocument(result).sources ?? []).flatMap((source): Annotation[] => {
    const { pathInRepository: file, notes } = source;
    if (file === undefined || notes.length === 0) return [];
    const message = [...notes, `Run it again: ${result.replay}`].join(" ");
    // Annotate the source line with a notice instead of an error if the run did not fail, because the finding is then a known one.
    const level = result.known?.length && result.status !== "failed" ? "notice" : "error";
    return [{ level, title: verdictWordingOf(result).headline, message, at: { file, line: readLineNumber(source) } }];
  });
}

function annotationsOf(result: Result): Annotation[] {
  const table = propertyTableOf(result, buildReportDocument(result));
  if (table === undefined) return annotationsByKind(result);
  const rows = table.groups.flatMap(({ arm, rows }) =>
    rows.flatMap(({ name, state, detail, causes, evidence }): Annotation[] => {
      if (state === "held" || state === "known violation") return [];
      const [{ fix = "", replay = "" } = {}] = causes;
      const message = [detail, ...evidence, fix, replay && `Run it again: ${replay}`].filter(Boolean).join(" ");
      const title = `${arm === undefined ? "" : `${arm}: `}${name} ${state}`;
      return [{ level: state === "violated" ? "error" : "warning", title, message }];
    }),
  );
  const known = table.known.map(
    ({ outcome, label: title, text: message }): Annotation => ({
      level: outcome === "no harm" ? "warning" : "notice",
      title,
      message,
    }),
  );
  return [
    ...rows,
    ...known,
    ...table.limits.map((message): Annotation => ({ level: "notice", title: "Not guaranteed", message })),
    ...table.assumptions.map((message): Annotation => ({ level: "notice", title: "Assumed", message })),
  ];
}

/** Annotations for result kinds without a property table. */
function annotationsByKind(result: Result): Annotation[] {
  if (result.kind === "matrix") return matrixAnnotations(result);
  return result.kind === "compare" ? compareAnnotations(result) : [];
}

/**
 * Creates a GitHub error for each lock/scenario pair that fails `harness matrix`, and a warning for the other pairs in which the
 * lock failed.
 */
function matrixAnnotations(result: MatrixResult): Annotation[] {
  const onPurpose = deliberatelyBrokenLocks(result);
  const weightOf = matrixCellStatusImpacts(result);
  const cells = result.cells.flatMap((cell): Annotation[] => {
    const { lock, scenario, verdict, reason } = cell;
    const fails = weightOf(cell) === "fails";
    if (!fails && (onPurpose.has(lock) || (verdict !== "broke" && verdict !== "hung"))) return [];
    return [{ level: fails ? "error" : "warning", title: `${lock} in ${scenario}: ${verdict}`, message: reason }];
  });
  return cells;
}

function compareAnnotations(result: CompareResult): Annotation[] {
  const broken = result.correctness
    .filter(({ fails }) => fails)
    .map(
      ({ group, what, base, head }): Annotation => ({
        level: "error",
        title: `${group}: ${what}`,
        message: `base: ${base}, head: ${head}`,
      }),
    );
  const regressed = result.metrics
    .filter(({ gated, verdict }) => gated && verdict === "regressed")
    .map(
      (metric): Annotation => ({
        level: "error",
        title: `Regressed: ${metric.name}`,
        message: formatMetricWithChange(metric),
      }),
    );
  const inconclusive = result.metrics
    .filter(({ looksWorse }) => looksWorse)
    .map(
      (metric): Annotation => ({
        level: "warning",
        title: `Looks worse: ${metric.name}`,
        message: `${formatMetricWithChange(metric)}; ${metric.note ?? ""}`,
      }),
    );
  return [...broken, ...regressed, ...inconclusive];
}

/** Creates the GitHub annotation for a run's verdict. A passing run gets none. */
function verdictAnnotations(result: Result): Annotation[] {
  const { kind, status } = result;
  if (status === "passed") return [];
  const { headline, reason = "", fix = "" } = verdictWordingOf(result);
  const level = status === "failed" ? "error" : "warning";
  const message = [headline, reason, fix, `Run it again: ${result.replay}`].filter((part) => part !== "").join(" ");
  return [{ level, title: `Holdfast ${kind}: ${status}`, message }];
}

interface Annotation {
  level: "error" | "warning" | "notice";
  title: string;
  message: string;
  at?: { file: string; line: number };
}

const most = 10;

/** Workflow commands of GitHub Actions. GitHub shows ten of each level for a step. The last one says how many more there are. */
export function renderGithubAnnotations(annotations: readonly Annotation[]): string {
  return (["error", "warning", "notice"] as const)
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
