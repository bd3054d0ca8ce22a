import type { ArmResult, LockResult } from "../../harness/results/lock-schema.ts";
import { escapeHtml } from "../../reports/format.ts";
import {
  type FigureColumn,
  formatColumn,
  listColumns,
  readColumn,
  spreadOverRounds,
} from "../../reports/summary/figure-columns.ts";
import { table } from "./markdown.ts";
import { LOCKS_ON_PAGE } from "./matrix-page.ts";

export const PLOT_FILE = "contention.svg";

const SETTING = "lock --virtual --rate max --keys 1 --hold 10ms --topology redlock --seed 1";

export const contentionArguments = [...SETTING.split(" "), "--lock", LOCKS_ON_PAGE.join(",")];

const findColumn = (name: string): FigureColumn => listColumns("hot keys").find((column) => column.name === name)!;
const [share, fairness] = [findColumn("share"), findColumn("fairness")];

const fairestFirst = (arms: readonly ArmResult[]): ArmResult[] =>
  arms.toSorted((a, b) => (readColumn(fairness, b) ?? 0) - (readColumn(fairness, a) ?? 0));

/** The contention results in `docs/locks.md`. @param matrixPage that page's fault matrix */
export function contentionPart({ arms, tool, environment }: LockResult, matrixPage: string): string {
  const figures = ["cycles", "grant.p99", "starvation", "fairness", "commands"].map(findColumn);
  const rows = fairestFirst(arms).map((arm) => [
    arm.name,
    describeWaiting(arm),
    ...figures.map((figure) => formatColumn(figure, arm)),
    findHeldScenarios(matrixPage, arm.name),
  ]);
  return `${[
    "### Contention results",
    `Measured with \`npx harness ${SETTING}\` for each \`--lock\`, with Holdfast ${tool.version} on Node ${environment.node} (\`npm run docs:locks\`).`,
    `![Key utilization and fairness of each lock](${PLOT_FILE})`,
    table(["lock", "Who retries", ...figures.map(({ label }) => label), "Cases passed"], rows),
  ].join("\n\n")}\n`;
}

/** A lock that waits by itself shows in calls of acquire that last for several holds. */
function describeWaiting({ acquire, hotKeys }: ArmResult): string {
  const waitsItself = (acquire.maxMs ?? 0) > 2 * (hotKeys?.meanHoldMs ?? 0);
  return !waitsItself ? "the worker" : hotKeys?.retries ? "both" : "the lock";
}

function findHeldScenarios(matrixPage: string, lock: string): string {
  const held = new RegExp(`^\\| ${lock} +\\| (\\d+/\\d+)`, "m").exec(matrixPage)?.[1];
  if (held === undefined) throw new Error(`The fault matrix has no row for ${lock}: run npm run docs:matrix first`);
  return held;
}

const [ROW, TOP, NAMES, PANEL, GAP] = [20, 34, 220, 260, 40];

/**
 * Two bars for each lock, with the range of the rounds. The image has its own ground, so that it can be read on a dark
 * page.
 */
export function contentionPlot({ arms }: LockResult): string {
  const sorted = fairestFirst(arms);
  const bottom = TOP + sorted.length * ROW;
  const middle = (row: number) => TOP + (row + 0.5) * ROW;
  const names = sorted.map(
    ({ name }, row) => `<text x="${NAMES - 10}" y="${middle(row) + 4}" text-anchor="end">${escapeHtml(name)}</text>`,
  );
  const panels = [share, fairness].flatMap((figure, place) => {
    const left = NAMES + place * (PANEL + GAP);
    const x = (value: number) => Math.round(left + value * PANEL);
    const ticks = [0, 0.25, 0.5, 0.75, 1].map(
      (value) =>
        `<path d="M${x(value)} ${TOP}V${bottom}" stroke="#dcdfdb"/><text x="${x(value)}" y="${bottom + 16}" text-anchor="middle">${figure === share ? `${100 * value}%` : value}</text>`,
    );
    const bars = sorted.map((arm, row) => {
      const [low, high] = spreadOverRounds(figure, arm) ?? [0, 0];
      return `<path d="M${left} ${middle(row)}H${x(readColumn(figure, arm) ?? 0)}" stroke="#6aa5e0" stroke-width="12"/><path d="M${x(low)} ${middle(row)}H${x(high)}" stroke="#191d21" stroke-width="2"/>`;
    });
    return [`<text x="${left}" y="22" font-weight="600">${figure.label}</text>`, ...ticks, ...bars];
  });
  const [width, height] = [NAMES + 2 * PANEL + GAP + 30, bottom + 46];
  return `${[
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${width} ${height}" width="${width}" font-family="sans-serif" font-size="12" fill="#191d21">`,
    "<title>Locks under contention</title>",
    `<rect width="${width}" height="${height}" fill="#fff"/>`,
    ...names,
    ...panels,
    `<text x="${NAMES}" y="${bottom + 36}" fill="#626b74">Higher is better. A thin line goes from the lowest round to the highest.</text>`,
    "</svg>",
  ].join("\n")}\n`;
}
