import { timesText } from "../harness/results/causes.ts";
import type { CompareResult } from "../harness/results/compare-schema.ts";
import type { ConvergeResult } from "../harness/results/converge-schema.ts";
import type { MatrixResult } from "../harness/results/matrix-schema.ts";
import type { Result } from "../harness/results/result-schema.ts";
import type { BuiltInReporter } from "./document.ts";
import { documentOf } from "./documents/registry.ts";
import { causesOf } from "./evidence/describe.ts";
import { plural, visible } from "./format.ts";
import { metricWithEffect } from "./summary/compare.ts";
import { counterexamplesOf } from "./summary/converge.ts";
import { cellWeights, onPurposeOf } from "./summary/matrix.ts";
import { propertyTableOf } from "./summary/properties.ts";
import { spokenVerdict } from "./summary/verdict.ts";

export const github: BuiltInReporter = {
  name: "github",
  summary:
    "Annotations for GitHub Actions: an error for each violated property, a warning for each that was not tested",
  writes: "stdout",
  onResult: (result) => {
    const warnings = result.warnings.map((message): Annotation => ({ level: "warning", title: "Holdfast", message }));
    return { stdout: renderAnnotations([...verdictAnnotations(result), ...annotationsOf(result), ...warnings]) };
  },
};

function annotationsOf(result: Result): Annotation[] {
  const table = propertyTableOf(result, result.properties && documentOf(result));
  if (table === undefined) return annotationsByKind(result);
  const rows = table.groups.flatMap(({ arm, rows }) =>
    rows.flatMap(({ name, state, detail, causes, evidence }): Annotation[] => {
      if (state === "held") return [];
      const [{ fix = "", replay = "" } = {}] = causes;
      const message = [detail, ...evidence, fix, replay && `Run it again: ${replay}`].filter(Boolean).join(" ");
      const title = `${arm === undefined ? "" : `${arm}: `}${name} ${state}`;
      return [{ level: state === "violated" ? "error" : "warning", title, message }];
    }),
  );
  return [...rows, ...table.limits.map((message): Annotation => ({ level: "notice", title: "Limit", message }))];
}

/** For results without a table of properties. */
function annotationsByKind(result: Result): Annotation[] {
  switch (result.kind) {
    case "app":
    case "explore":
    case "lock":
      return causeAnnotations(result);
    case "converge":
      return convergeAnnotations(result);
    case "matrix":
      return matrixAnnotations(result);
    case "compare":
      return compareAnnotations(result);
    case "bench":
    case "simulation":
      return [];
  }
}

/** One annotation for each cause. In a failed run, the annotation of the verdict already has the worst cause. */
function causeAnnotations({ findings, status }: Result): Annotation[] {
  return causesOf(findings)
    .slice(status === "failed" ? 1 : 0)
    .map((cause) => ({
      level: cause.inherent ? "notice" : "error",
      title: `${cause.arm}: ${cause.title}${timesText(cause)}`,
      message: [cause.why, cause.fix ?? ""].join(" ").trim(),
    }));
}

function convergeAnnotations(result: ConvergeResult): Annotation[] {
  // GitHub shows ten annotations, and thirty of one kind would hide the others.
  const { first } = counterexamplesOf(result.crdts.filter(({ mutant }) => mutant === undefined));
  return first.map(({ crdt, failure: { oracle, expected, actual, replay } }) => {
    const times = plural(crdt.failed[oracle] ?? 1, "schedule");
    return {
      level: "error",
      title: `${crdt.name}: ${oracle}`,
      message: `Expected ${expected}, shown ${actual} (${oracle} in ${times}). Run it again: ${replay}`,
    };
  });
}

/** An error for each cell that fails the command, and a warning for the others that broke. */
function matrixAnnotations(result: MatrixResult): Annotation[] {
  const onPurpose = onPurposeOf(result);
  const weightOf = cellWeights(result);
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
        message: metricWithEffect(metric),
      }),
    );
  const doubtful = result.metrics
    .filter(({ looksWorse }) => looksWorse)
    .map(
      (metric): Annotation => ({
        level: "warning",
        title: `Looks worse: ${metric.name}`,
        message: `${metricWithEffect(metric)}; ${metric.note ?? ""}`,
      }),
    );
  return [...broken, ...regressed, ...doubtful];
}

/** The verdict of the run; nothing when it passed. */
function verdictAnnotations(result: Result): Annotation[] {
  const { kind, status } = result;
  if (status === "passed") return [];
  const { headline, reason = "", fix = "" } = spokenVerdict(result);
  const level = status === "failed" ? "error" : "warning";
  const message = [headline, reason, fix, `Run it again: ${result.replay}`].filter((part) => part !== "").join(" ");
  return [{ level, title: `Holdfast ${kind}: ${status}`, message }];
}

interface Annotation {
  level: "error" | "warning" | "notice";
  title: string;
  message: string;
}

const most = 10;

/** Workflow commands of GitHub Actions. GitHub shows ten of each level for a step. The last one says how many more there are. */
export function renderAnnotations(annotations: readonly Annotation[]): string {
  return (["error", "warning", "notice"] as const)
    .flatMap((level) => {
      const all = annotations.filter((annotation) => annotation.level === level);
      if (all.length <= most) return all;
      const left = all.length - most + 1;
      return [...all.slice(0, most - 1), { level, title: "Holdfast", message: `${left} more; see the report.` }];
    })
    .map(({ level, title, message }) => `::${level} title=${property(title)}::${data(visible(message, 1000))}\n`)
    .join("");
}

function data(text: string): string {
  return text.replaceAll("%", "%25").replaceAll("\r", "%0D").replaceAll("\n", "%0A");
}

function property(text: string): string {
  return data(visible(text, 200)).replaceAll(":", "%3A").replaceAll(",", "%2C");
}
