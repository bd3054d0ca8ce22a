// What replicas cost: a table with a column for each data type, and a chart of their growth.

import type { ReplicaCosts } from "../../harness/results/converge-costs.ts";
import type { ConvergeCrdt, ConvergeResult } from "../../harness/results/converge-schema.ts";
import { costFigures } from "../../harness/results/figures/converge.ts";
import { type ReportBlock, type ReportSection, type ReportTable, repeatColumn } from "../document.ts";
import { escapeAndTruncate, formatNumber, MISSING_VALUE_DASH, plural } from "../format.ts";
import { type LongRunLine, longRunChart } from "../html/charts/long-run.ts";
import { formatFigureValue } from "../summary/figure-columns.ts";

type MeasuredCrdt = ConvergeCrdt & { costs: ReplicaCosts };

const SERIES = ["s1", "s2", "s3", "s4", "s5", "s6"] as const;

const listMeasured = ({ crdts }: ConvergeResult): MeasuredCrdt[] =>
  crdts.filter((crdt): crdt is MeasuredCrdt => crdt.costs !== undefined);

/** Undefined if no costs were measured. A figure that no data type has is omitted. */
export function costTable(result: ConvergeResult): ReportTable | undefined {
  const crdts = listMeasured(result);
  if (crdts.length === 0) return undefined;
  const figures = costFigures.filter(({ read }) => crdts.some((crdt) => read(crdt) !== undefined));
  const views = crdts.map(({ costs }) => costs.sizes.at(-1)?.viewBytes);
  const counts = new Set(crdts.map(({ costs }) => formatNumber(costs.actions)));
  const names = crdts.map(({ name }) => escapeAndTruncate(name, 40));
  const lengths = counts.size > 1 ? [["actions", ...crdts.map(({ costs }) => formatNumber(costs.actions))]] : [];
  const rows = [
    ...lengths,
    ["(view)", ...views.map((bytes) => formatFigureValue({ unit: "bytes" }, bytes))],
    ...figures.map((figure) => [figure.name, ...crdts.map((crdt) => formatFigureValue(figure, figure.read(crdt)))]),
  ];
  const head = [counts.size > 1 ? "Costs" : `Costs after ${[...counts][0]} actions`, ...names];
  const align = ["left" as const, ...repeatColumn("right", crdts.length)];
  const labels = [...lengths.map(() => ""), "The data that a user sees", ...figures.map(({ label }) => label)];
  return {
    head: [...head, ""],
    align: [...align, "left"],
    rows: rows.map((row, at) => [...row, { text: labels[at] ?? MISSING_VALUE_DASH, tone: "quiet" as const }]),
    narrow: { head, align, rows },
  };
}

/** Points out replicas that edits leave busy for good. Gossip and polling go on without edits too. */
export function describeIdleLoops(result: ConvergeResult): string[] {
  return listMeasured(result).flatMap(({ name, costs: { idleMessagesPerMinute = 0, uneditedMessagesPerMinute } }) =>
    idleMessagesPerMinute >= 1 && uneditedMessagesPerMinute === 0
      ? `${escapeAndTruncate(name, 60)}: long after the last edit, the replicas still send ${plural(Math.round(idleMessagesPerMinute), "message")} a minute. Replicas that were never edited stay quiet, so this may be a loop.`
      : [],
  );
}

export function costSections(result: ConvergeResult): ReportSection[] {
  const table = costTable(result);
  if (!table) return [];
  const crdts = listMeasured(result);
  const lead =
    "These come from one long run with a fixed seed. A growth is the factor for four times the actions: 1 is constant, 4 is linear, and 16 is quadratic. Traffic is that of all replicas together.";
  // Runs of different lengths have their points at different places.
  const charts = [...Map.groupBy(crdts.slice(0, SERIES.length), ({ costs }) => costs.actions).values()].map(
    chartGrowth,
  );
  const blocks = [{ table }, ...describeIdleLoops(result), ...charts, { list: crdts.map(describeMethod) }];
  return [{ id: "costs", title: "Costs", lead, blocks }];
}

function chartGrowth(crdts: readonly MeasuredCrdt[]): ReportBlock {
  const [first] = crdts as [MeasuredCrdt];
  const { actions, sizes, partition } = first.costs;
  const read = ({ costs }: MeasuredCrdt, kind: "stateBytes" | "serverBytes" | "viewBytes") =>
    costs.sizes.map((size) => size[kind] && size[kind] / 1_000);
  const lines: LongRunLine[] =
    crdts.length > 1
      ? crdts.map((crdt, at) => ({
          label: escapeAndTruncate(crdt.name, 40),
          series: SERIES[at]!,
          values: read(crdt, "stateBytes"),
        }))
      : [
          { label: "a replica's state", series: "s1", values: read(first, "stateBytes") },
          { label: "the server's state", series: "s2", values: read(first, "serverBytes") },
          { label: "the view", series: "s-control", values: read(first, "viewBytes") },
        ];
  const offline =
    partition && `One replica is offline from action ${formatNumber(partition.from)} to ${formatNumber(partition.to)}.`;
  const chart = { id: `growth-${actions}`, title: "Size in kB, by the number of actions", note: offline ?? "", lines };
  return { picture: () => longRunChart({ ...chart, unit: "kB", actions: sizes.map((size) => size.actions) }) };
}

function describeMethod({ name, costs: { counted, regions, merge } }: MeasuredCrdt): string {
  const parts = [
    counted.state
      ? `a replica's state is ${counted.state}`
      : "a replica's state could not be counted (add `save` and `load`)",
    ...(counted.server ? [`the server's is ${counted.server}`] : []),
    `traffic is ${counted.traffic}, among ${regions} regions`,
    ...(merge ? [`the merges are of ${formatNumber(merge.changes / 4)} and ${plural(merge.changes, "change")}`] : []),
    ...(merge?.kind ? [`${merge.kind} took longest to merge`] : []),
  ];
  return escapeAndTruncate(`${name}: ${parts.join("; ")}. Data that is not binary counts as JSON.`, 600);
}
