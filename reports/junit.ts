import type { BenchResult } from "../harness/results/bench-schema.ts";
import type { CompareResult } from "../harness/results/compare-schema.ts";
import type { ConvergeCrdt, ConvergeResult } from "../harness/results/converge-schema.ts";
import type { MatrixCell, MatrixResult } from "../harness/results/matrix-schema.ts";
import type { Result } from "../harness/results/result-schema.ts";
import { describeFindings } from "./defects/history.ts";
import type { BuiltInReporter } from "./document.ts";
import { formatBenchmarkRatio, groupBenchmarks } from "./documents/bench.ts";
import { buildReportDocument } from "./documents/registry.ts";
import { escapeAndTruncate, escapeXml, formatValueWithUnit } from "./format.ts";
import { describeRowBriefly, isFigureRow, listComparisonRows } from "./summary/compare-rows.ts";
import { crdtVerdict } from "./summary/converge.ts";
import { describeFaultsPerSchedule } from "./summary/coverage.ts";
import { type MatrixCellStatusImpact, matrixCellStatusImpacts } from "./summary/matrix.ts";
import { type PropertyRow, propertyTableOf } from "./summary/properties.ts";
import { renderDefects } from "./terminal/defect.ts";
import { createTerminalStyles } from "./terminal/text.ts";

export const junitReporter: BuiltInReporter = {
  name: "junit",
  summary: "JUnit XML, one case for each property",
  writes: "junit.xml",
  onResult: (result) => ({ files: { "junit.xml": renderSuites(result, suitesOf(result)) } }),
};

function suitesOf(result: Result): TestSuite[] {
  const table = propertyTableOf(result, buildReportDocument(result));
  if (table === undefined) return suitesByKind(result);
  const [{ arm: only } = {}] = result.properties ?? [];
  const suites = table.groups.map(({ arm = only, rows }) => ({
    name: arm === undefined ? result.kind : `${result.kind} ${arm}`,
    seconds: result.durationMs / 1000 / table.groups.length,
    cases: rows.map(propertyCase),
  }));
  const cases = table.known.map(
    ({ label, text }): TestCase => ({
      name: text,
      outcome: { kind: "skipped", type: label, message: label },
    }),
  );
  return cases.length === 0 ? suites : [...suites, { name: `${result.kind} known findings`, seconds: 0, cases }];
}

function propertyCase({ name, state, detail, defects, evidence, limits }: PropertyRow): TestCase {
  if (state === "held") {
    const output = [detail, ...limits.map((limit) => `Not guaranteed: ${limit}`)].filter(Boolean).join("\n");
    return output === "" ? { name } : { name, output };
  }
  if (state === "known violation")
    return { name, outcome: { kind: "skipped", type: state, message: `Known violation: ${detail}` } };
  const text = [...evidence, renderDefects(defects, createTerminalStyles(false), 120)].join("\n").trim();
  return { name, outcome: { kind: state === "violated" ? "failure" : "error", type: state, message: detail, text } };
}

/** JUnit suites for result kinds without a property table. */
function suitesByKind(result: Result): TestSuite[] {
  switch (result.kind) {
    case "compare":
      return compareSuites(result);
    case "converge":
      return zooSuites(result);
    case "matrix":
      return matrixSuites(result);
    case "bench":
      return benchSuites(result);
    default:
      return [];
  }
}

/**
 * Builds a JUnit suite for each lock, with a test case for each scenario. A case fails only if it fails
 * `harness matrix`. Any other lock failure is described in the output of a passing case.
 */
function matrixSuites(result: MatrixResult): TestSuite[] {
  const weightOf = matrixCellStatusImpacts(result);
  return result.locks.map(({ name }) => {
    const cells = result.cells.filter(({ lock }) => lock === name);
    return {
      name: `matrix ${name}`,
      seconds: cells.reduce((sum, { durationMs }) => sum + durationMs / 1000, 0),
      cases: cells.map((cell) => cellCase(cell, weightOf(cell))),
    };
  });
}

function cellCase(
  { scenario, verdict, reason, durationMs, checks, evidence }: MatrixCell,
  weight: MatrixCellStatusImpact,
): TestCase {
  const base = { name: scenario, seconds: durationMs / 1000 };
  const type = [verdict, checks.join(", ")].filter((one) => one !== "").join(": ");
  const text =
    evidence.length > 0 ? { text: renderDefects(describeFindings(evidence), createTerminalStyles(false), 120) } : {};
  if (weight !== "counts not") {
    return { ...base, outcome: { kind: weight === "fails" ? "failure" : "error", type, message: reason, ...text } };
  }
  if (verdict === "held") return base;
  if (verdict === "broke" || verdict === "hung") {
    return { ...base, output: [`${type}. ${reason}`, text.text ?? ""].join("\n\n").trimEnd() };
  }
  return { ...base, outcome: { kind: "skipped", type: verdict, message: reason } };
}

/** Builds a JUnit test case for each deliberately broken CRDT. A case passes if the defect was detected. */
function zooSuites({ crdts }: ConvergeResult): TestSuite[] {
  const seconds = crdts.reduce((sum, { elapsedMs }) => sum + elapsedMs / 1000, 0);
  return crdts.length === 0 ? [] : [{ name: "converge zoo", seconds, cases: crdts.map(mutantCase) }];
}

function mutantCase(crdt: ConvergeCrdt): TestCase {
  if (crdtVerdict(crdt) === "killed") return { name: crdt.name, seconds: crdt.elapsedMs / 1000 };
  const message = `not found in ${crdt.schedules} schedules; ${crdt.mutant?.caughtBy.join(" or ") ?? "an oracle"} should have found it`;
  return { name: crdt.name, seconds: crdt.elapsedMs / 1000, outcome: { kind: "failure", type: "survived", message } };
}

/**
 * Builds a comparison's JUnit test cases: one for each violation, and for each metric that was tested or looks worse.
 */
function compareSuites(result: CompareResult): TestSuite[] {
  const metrics = listComparisonRows(result)
    .filter(isFigureRow)
    .filter(({ metric }) => metric.gated || metric.looksWorse)
    .map((row): TestCase => {
      const { name, verdict, note } = row.metric;
      const message = describeRowBriefly(row);
      if (verdict === "regressed") return { name, outcome: { kind: "failure", type: verdict, message } };
      if (verdict !== "inconclusive") return { name };
      return { name, outcome: { kind: "skipped", type: verdict, message: `${message}: ${note ?? ""}` } };
    });
  const correctness = result.correctness.map(({ group, what, change, base, head, fails }): TestCase => {
    const name = `${group}: ${what}`;
    if (!fails && change !== "unknown") return { name };
    return {
      name,
      outcome: { kind: fails ? "failure" : "skipped", type: change, message: `base: ${base}, head: ${head}` },
    };
  });
  return [
    { name: "compare correctness", seconds: 0, cases: correctness },
    { name: "compare performance", seconds: 0, cases: metrics },
  ];
}

/** Builds a JUnit test case for each benchmark. A case fails if the benchmark missed its performance goal. */
function benchSuites(result: BenchResult): TestSuite[] {
  return [...groupBenchmarks(result.benchmarks)].map(([group, benchmarks]) => ({
    name: `bench ${group}`,
    seconds: 0,
    cases: benchmarks.map(
      (one): TestCase =>
        one.goal?.met === false
          ? {
              name: one.name,
              outcome: {
                kind: "failure",
                type: "goal missed",
                message:
                  `goal: ${one.goal.text}; measured: ${formatValueWithUnit(one.p50, one.unit)} ${formatBenchmarkRatio(one)}`.trim(),
              },
            }
          : { name: one.name },
    ),
  }));
}

/** The verdict of the whole run as a case of its own: a run without a verdict is an error, never a pass. */
function verdictCase(result: Result): TestCase {
  const { status, statusReason } = result;
  const depth = result.kind === "simulation" ? describeFaultsPerSchedule(result) : undefined;
  if (status === "passed") return depth ? { name: "verdict", output: depth } : { name: "verdict" };
  const kind = status === "failed" ? "failure" : "error";
  return { name: "verdict", outcome: { kind, type: status, message: statusReason, text: depth ?? "" } };
}

interface TestCase {
  name: string;
  seconds?: number;
  /** Informational output, written to `<system-out>`. */
  output?: string;
  /** Why the JUnit test case failed or was skipped. Absent if it passed. */
  outcome?: { kind: "failure" | "error" | "skipped"; type: string; message: string; text?: string };
}

interface TestSuite {
  name: string;
  seconds: number;
  cases: readonly TestCase[];
}

const maxTextLength = 20_000;

/** JUnit's XML, in the dialect that CI systems share: failures are findings, errors mean that there is no verdict. */
function renderSuites(result: Result, found: readonly TestSuite[]): string {
  const { kind, startedAt, durationMs } = result;
  const runSeconds = Math.max(0, durationMs / 1000 - found.reduce((sum, suite) => sum + suite.seconds, 0));
  const suites = [{ name: `${kind} run`, seconds: runSeconds, cases: [verdictCase(result)] }, ...found];
  const all = suites.flatMap(({ cases }) => cases);
  const seconds = suites.reduce((sum, suite) => sum + suite.seconds, 0);
  return [
    '<?xml version="1.0" encoding="UTF-8"?>',
    `<testsuites ${attributes({ name: `holdfast ${kind}`, ...counts(all), time: seconds.toFixed(3) })}>`,
    ...suites.map((suite) => renderSuite(suite, startedAt)),
    "</testsuites>",
    "",
  ].join("\n");
}

function renderSuite({ name, seconds, cases }: TestSuite, timestamp: string): string {
  return [
    `  <testsuite ${attributes({ name, ...counts(cases), time: seconds.toFixed(3), timestamp: timestamp.replace(/(\.\d+)?Z$/, "") })}>`,
    ...cases.map((one) => renderCase(name, one)),
    "  </testsuite>",
  ].join("\n");
}

function renderCase(suite: string, { name, seconds = 0, output, outcome }: TestCase): string {
  const head = `    <testcase ${attributes({ classname: suite, name, time: seconds.toFixed(3) })}`;
  if (outcome === undefined) {
    if (output === undefined) return `${head}/>`;
    return `${head}>\n      <system-out>${escapeXml(output.slice(0, maxTextLength))}</system-out>\n    </testcase>`;
  }
  const { kind, type, message, text } = outcome;
  const open = kind === "skipped" ? `<skipped ${attributes({ message })}` : `<${kind} ${attributes({ type, message })}`;
  const body = text === undefined || text === "" ? "/>" : `>${escapeXml(text.slice(0, maxTextLength))}</${kind}>`;
  return `${head}>\n      ${open}${body}\n    </testcase>`;
}

function counts(cases: readonly TestCase[]): Record<string, string> {
  const count = (kind: string) => String(cases.filter(({ outcome }) => outcome?.kind === kind).length);
  return { tests: String(cases.length), failures: count("failure"), errors: count("error"), skipped: count("skipped") };
}

function attributes(values: Record<string, string>): string {
  return Object.entries(values)
    .map(([name, value]) => `${name}="${escapeXml(escapeAndTruncate(value, 1000))}"`)
    .join(" ");
}
