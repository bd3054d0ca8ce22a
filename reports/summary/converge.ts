import { FUTURE_STAMP, NOT_REPEATABLE, REFUSED, TEMPORARY_REVERT } from "../../harness/converge/oracles/registry.ts";
import { elideCommonPrefix } from "../../harness/results/common-start.ts";
import { failsWithoutFaults } from "../../harness/results/converge-causes.ts";
import type {
  ConvergeCrdt,
  ConvergeFailure,
  ConvergeResult,
  ConvergeStep,
  ViewChange,
} from "../../harness/results/converge-schema.ts";
import { sum } from "../../harness/statistics/sums.ts";
import { titleOfOracle } from "../evidence/describe.ts";
import {
  escapeAndTruncate,
  formatDuration,
  formatNumber,
  interruptedHeadline,
  joinWithAnd,
  plural,
} from "../format.ts";
import { isDecidedByAssertions } from "./assertions.ts";

type CrdtVerdict = "held" | "broke" | "killed" | "survived";

/**
 * The verdict for one CRDT. A deliberately broken one is `killed` if the checks detected its defect, as in mutation
 * testing.
 */
export function crdtVerdict({ failures, failed, mutant }: ConvergeCrdt): CrdtVerdict {
  if (mutant !== undefined) return mutant.killed ? "killed" : "survived";
  return failures.length > 0 || Object.keys(failed).length > 0 ? "broke" : "held";
}

/** The one-line verdict of a `harness converge` report. */
export function convergeHeadline(result: ConvergeResult): string {
  if (result.status === "interrupted") return interruptedHeadline;
  if (isDecidedByAssertions(result)) return escapeAndTruncate(result.statusReason, 1000);
  const mutants = result.crdts.filter(({ mutant }) => mutant !== undefined);
  const others = result.crdts.filter(({ mutant }) => mutant === undefined);
  const sentences: string[] = [];
  if (mutants.length > 0) {
    const killed = mutants.filter((crdt) => crdtVerdict(crdt) === "killed");
    const survivors = mutants
      .filter((crdt) => crdtVerdict(crdt) === "survived")
      .map(({ name }) => escapeAndTruncate(name, 60));
    sentences.push(
      survivors.length === 0
        ? mutants.length === 1
          ? "The broken implementation was found."
          : `All ${plural(mutants.length, "broken implementation")} were found.`
        : `${formatNumber(killed.length)} of ${plural(mutants.length, "broken implementation")} were found; not found: ${joinWithAnd(survivors.slice(0, 3))}${survivors.length > 3 ? ` and ${survivors.length - 3} more` : ""}.`,
    );
  }
  const broke = others.filter((crdt) => crdtVerdict(crdt) === "broke");
  const [worst] = broke;
  if (worst !== undefined) {
    const [oracle, count] = oracleCounts(worst)[0] ?? ["", 0];
    const often = count > 0 ? ` (in ${formatNumber(count)} of ${plural(worst.schedules, "schedule")})` : "";
    sentences.push(`${escapeAndTruncate(worst.name, 60)}: ${oracleTitle(oracle)}${often}.`);
  }
  if (broke.length > 1) sentences.push(`${broke.length} of ${others.length} data types failed.`);
  const held = others.filter(
    (crdt) => crdtVerdict(crdt) === "held" && crdt.events > 0 && (!crdt.evidence || "synced changes" in crdt.evidence),
  );
  if (held.length > 0) {
    const schedules = held.reduce((sum, crdt) => sum + crdt.schedules, 0);
    const who =
      held.length > 3
        ? plural(held.length, "data type")
        : joinWithAnd(held.map(({ name }) => escapeAndTruncate(name, 60)));
    sentences.push(`${who} converged in all ${plural(schedules, "schedule")}${describeLosses(held)}.`);
  }
  return [...sentences, ...others.flatMap(describeModuleControl)].join(" ") || "No verdict.";
}

/** Says how many schedules failed or, if several data types ran, how many of those. */
export function describeFailedSchedules({ crdts }: ConvergeResult): string {
  const broken = crdts.filter((crdt) => crdtVerdict(crdt) === "broke");
  const { failed = {}, schedules = 0 } = broken[0] ?? {};
  const share =
    crdts.length > 1
      ? `${broken.length} of ${crdts.length} data types`
      : `${formatNumber(sum(Object.values(failed), (count) => count))} of ${plural(schedules, "schedule")}`;
  return [`${share} failed.`, ...crdts.flatMap(describeModuleControl)].join(" ");
}

function describeModuleControl({ name, withSeparateModules }: ConvergeCrdt): string[] {
  if (withSeparateModules === undefined) return [];
  const outcome = withSeparateModules === "failed" ? "some of these schedules fail" : "the reported schedules pass";
  return [
    `But ${escapeAndTruncate(name, 60)} shares module-level state between its replicas: with separate modules, as on real devices, ${outcome}. Add \`environment: "node"\` or "browser" to the definition.`,
  ];
}

/**
 * A headline suffix about tolerated data loss, because replicas can converge and pass even though an update was lost.
 */
function describeLosses(crdts: readonly ConvergeCrdt[]): string {
  const limits = crdts.flatMap((crdt) => crdt.limits ?? []);
  const update = limits.find(({ kind }) => kind !== "restore");
  const losses = [
    ...(limits.some(({ kind }) => kind === "restore") ? ["restoring the server from a backup loses data"] : []),
    ...(update ? [`with a lost update: ${escapeAndTruncate(update.example, 400)}`] : []),
  ];
  return losses.length === 0 ? "" : `, but ${losses.join(", and ")}`;
}

/** The title of an oracle. For a user's oracle, this is its name. */
export const oracleTitle = (oracle: string): string => titleOfOracle(oracle) ?? escapeAndTruncate(oracle, 60);

/**
 * The lowest rank comes first: a failure that needs neither a fault nor concurrency, which may cause the others; one
 * that needs no fault; all others; and a temporary revert, which loses no data.
 */
function rankSeverity(failure: ConvergeFailure): number {
  if (failure.about === TEMPORARY_REVERT) return 3;
  if (!failsWithoutFaults(failure)) return 2;
  return failure.oracle === "LATER-WRITE-LOST" ? 0 : 1;
}

const worstFirst = (a: ConvergeFailure, b: ConvergeFailure): number => rankSeverity(a) - rankSeverity(b);

/** A data type's failures, the worst first. */
export const sortFailures = (crdt: ConvergeCrdt): ConvergeFailure[] => [
  ...new Set([findWorst(crdt) ?? [], crdt.failures.toSorted(worstFirst)].flat()),
];

function findWorst(crdt: ConvergeCrdt): ConvergeFailure | undefined {
  const [oracle] = oracleCounts(crdt)[0] ?? [];
  const countNeeds = ({ needs = [] }: ConvergeFailure) => needs.length;
  return crdt.failures
    .filter((one) => one.oracle === oracle)
    .toSorted((a, b) => worstFirst(a, b) || countNeeds(a) - countNeeds(b) || a.eventsAfter - b.eventsAfter)[0];
}

/** Describes what happened in a counterexample's failing step, and what was expected instead. */
export function describeFailingStep(
  failure: Pick<
    ConvergeFailure,
    | "oracle"
    | "steps"
    | "failedAt"
    | "expected"
    | "actual"
    | "region"
    | "comparedWith"
    | "valueAtStart"
    | "place"
    | "about"
  >,
  regionIds: readonly string[],
): string {
  const { oracle, steps, failedAt } = failure;
  const [expected, actual] = elideCommonPrefix(failure.expected, failure.actual, 200);
  const step = steps[failedAt];
  const where = failure.place === undefined ? "" : ` (${escapeAndTruncate(failure.about ?? failure.place, 300)})`;
  const values = `Expected: ${escapeAndTruncate(expected, 200)}. Shown: ${escapeAndTruncate(actual, 200)}${where}.`;
  if (steps.length === 0) return values;
  if (step === undefined) return `${describeFinalStateFailure(failure, regionIds)}. ${values}`;
  if (oracle === "CRASH" || oracle === "VIEW-CHECK" || oracle === REFUSED)
    return `When ${escapeAndTruncate(step.text, 200)}, ${escapeAndTruncate(actual, 200)}${where}. Expected: ${escapeAndTruncate(expected, 200)}.`;
  const change = changesOfStep(failure, failedAt).find(({ place }) => place !== "" && expected.startsWith(place));
  const changed =
    change === undefined
      ? ""
      : `, ${escapeAndTruncate(change.place, 60)} changes from ${formatReplicaValue(change.before)} to ${formatReplicaValue(change.after)}`;
  const shown = change === undefined ? ` Shown: ${escapeAndTruncate(actual, 200)}.` : "";
  return `When ${escapeAndTruncate(step.text, 200)}${changed || ", the result is wrong"}. Expected: ${escapeAndTruncate(expected, 200)}.${shown}`;
}

/**
 * The checks that inspect the final converged value. Their failures are reported as "all replicas agree on a wrong
 * view".
 */
const JUDGES_AGREED_VIEW: readonly string[] = ["CALM-RUN", "LATER-WRITE-LOST", "CONCURRENT-LOSS", "REST-CHECK"];

/**
 * Describes when and on which replica a failure was detected, if no single step caused it. Merge laws and versions are
 * checked before the final sync.
 */
export function describeFinalStateFailure(
  {
    oracle,
    about,
    steps,
    region,
    comparedWith,
  }: Pick<ConvergeFailure, "oracle" | "about" | "steps" | "region" | "comparedWith">,
  regionIds: readonly string[],
): string {
  const merges = steps.filter(({ kind }) => kind === "exchange");
  if (about === TEMPORARY_REVERT) return "The view is reverted, and later restored";
  if (oracle === FUTURE_STAMP) return "The replicas whose clocks were always right still differ";
  if (JUDGES_AGREED_VIEW.includes(oracle)) return "After the final exchange, all replicas agree on a wrong view";
  if (merges.length === 0) return "After the last step";
  // Use generic wording if the steps show neither the individual merges nor which replica was wrong.
  if (merges.every(({ received }) => received === undefined)) return "After all replicas had exchanged everything";
  const [id, other] = [region, comparedWith].map((index) => escapeAndTruncate(regionIds[index ?? -1] ?? "", 20));
  const isNew = steps.some((step) => step.kind === "join" && step.region === region);
  return `After the final exchange, ${isNew ? "the new replica " : ""}${id} ${comparedWith === undefined ? "is wrong" : `differs from ${other}`}`;
}

/** The differences between the values of a replica before and after one of its steps. */
export function changesOfStep(
  { steps, valueAtStart }: Pick<ConvergeFailure, "steps" | "valueAtStart">,
  index: number,
): Change[] {
  const step = steps[index];
  if (step?.value === undefined) return [];
  if (step.changes) return step.changes.map(toChange);
  const before = steps.slice(0, index).findLast(({ region, value }) => region === step.region && value !== undefined);
  const changes = diffReplicaValues(before?.value ?? valueAtStart, step.value).map(focusChange);
  if (before !== undefined || valueAtStart !== undefined || step.kind !== "operation") return changes;
  // Keep only the fields that the operation names. Without the initial value, untouched fields would
  // appear changed.
  const named = changes.filter(({ place }) => step.text.includes(` ${place}`));
  return named.length > 0 ? named : changes;
}

/** A step as reports show it, with its index in the counterexample. */
export interface DisplayedScheduleStep {
  step: ConvergeStep;
  index: number;
}

/** The minimum number of similar consecutive operations that are collapsed into one step. */
const FEWEST_FOLDED = 4;

/**
 * A counterexample's steps for display. Some defects need hundreds of similar operations, so each such sequence
 * collapses into its last step, which has the resulting value.
 */
export function collapseRepeatedSteps({
  steps,
  failedAt,
}: Pick<ConvergeFailure, "steps" | "failedAt">): DisplayedScheduleStep[] {
  const shown: DisplayedScheduleStep[] = [];
  for (let start = 0; start < steps.length;) {
    const pattern = patternOf(steps[start]!);
    let end = start + 1;
    while (end < steps.length && end !== failedAt && pattern !== undefined && patternOf(steps[end]!) === pattern) end++;
    const count = end - start;
    const first = count < FEWEST_FOLDED || start === failedAt ? start : end - 1;
    for (let index = first; index < end; index++) {
      const step = steps[index]!;
      const isSame = steps[start]!.text === step.text;
      const times = isSame ? ` (${count} times)` : `, the last of ${count} such operations`;
      shown.push({ index, step: first === start ? step : { ...step, text: step.text + times } });
    }
    start = end;
  }
  return shown;
}

/**
 * An operation's description without its strings and numbers, for collapsing similar steps in a report. Undefined for
 * other steps.
 */
const patternOf = ({ kind, region, text }: ConvergeStep): string | undefined =>
  kind === "operation" ? `${region} ${text.replace(/"[^"]*"|-?\d+/g, "")}` : undefined;

const LONGEST_VALUE = 80;

const toChange = ({ place, before, after }: ViewChange): Change => focusChange({ place, before, after });

/** The fields in which the wrong view differs from the expected one, one line each. */
export function describeDifferences(
  { differences = [], region, comparedWith }: ConvergeFailure,
  ids: readonly string[],
): string[] {
  const [wrong, other] = [region, comparedWith].map((index) => escapeAndTruncate(ids[index ?? -1] ?? "", 20));
  return differences.map(toChange).map(({ place, before, after }) => {
    const values =
      comparedWith === undefined
        ? `${formatReplicaValue(after)}, expected ${formatReplicaValue(before)}`
        : `${formatReplicaValue(after)} at ${wrong}, ${formatReplicaValue(before)} at ${other}`;
    return `${escapeAndTruncate(place, 80) || "view"}: ${values}`;
  });
}

function focusChange(change: Change): Change {
  if (change.before === undefined || change.after === undefined) return change;
  const [before, after] = elideCommonPrefix(change.before, change.after, LONGEST_VALUE);
  return { ...change, before, after };
}

export const formatReplicaValue = (value: string | undefined): string =>
  value === undefined ? "nothing" : escapeAndTruncate(value, LONGEST_VALUE);

/**
 * How many schedules each oracle failed, the most frequent first. NOT-REPEATABLE always comes first, because it may
 * cause the other failures. Next come the oracles that fail without a fault.
 */
function oracleCounts({ failed, failures }: ConvergeCrdt): [string, number][] {
  const isLast = (oracle: string) => Number(oracle !== NOT_REPEATABLE);
  const rankOracle = (oracle: string): number =>
    failures
      .filter((one) => one.oracle === oracle)
      .map(rankSeverity)
      .sort()[0] ?? 2;
  const counts = Object.entries(failed).sort(
    ([a, some], [b, more]) => isLast(a) - isLast(b) || rankOracle(a) - rankOracle(b) || more - some,
  );
  return counts.length > 0 ? counts : failures.map(({ oracle }): [string, number] => [oracle, 1]);
}

/** Lists the failed checks with their schedule counts, such as "LOST-UPDATE (7,204 schedules), CAUSALITY (311)". */
export function formatFailedOracleCounts(crdt: ConvergeCrdt): string {
  const known = oracleCounts(crdt);
  const shown = known.slice(0, 20);
  const left = known.length - shown.length;
  const list = shown.map(
    ([oracle, count], index) =>
      `${escapeAndTruncate(oracle, 40)} (${index === 0 ? plural(count, "schedule") : formatNumber(count)})`,
  );
  return [...list, ...(left > 0 ? [`${left} more`] : [])].join(", ");
}

export interface CrdtCounterexample {
  crdt: ConvergeCrdt;
  failure: ConvergeFailure;
}

/** Describes a `harness converge` run in one line: its search mode, regions, parallelism, seed and duration. */
export function describeConvergeSetup(result: ConvergeResult): string {
  if (result.crdts.length === 0)
    return `${escapeAndTruncate(result.mode, 40)}, seed ${result.seed}; no data type finished its search.`;
  const regions = [...new Set(result.crdts.map(({ regions }) => regions))].join(" or ");
  // Without --regions, the number of regions varies between random schedules.
  const most = result.config.regions === undefined && result.mode === "fuzz" ? "up to " : "";
  const search = result.mode === "fuzz" ? "Random schedules" : escapeAndTruncate(result.mode, 40);
  return `${search}, ${plural(result.crdts.length, "data type")}, ${most}${regions} regions, ${describeParallelism(result)}, seed ${result.seed} (${formatDuration(result.durationMs)})`;
}

/** The number of threads, or of shards and agents if the run was distributed. */
export function describeParallelism({ shards, threads }: Pick<ConvergeResult, "shards" | "threads">): string {
  if (shards === undefined) return plural(threads, "thread");
  const parts = plural(shards.length, "shard");
  const byAgents = shards.length > 0 && shards.every(({ attempts }) => attempts !== undefined);
  return byAgents ? `${parts} on ${plural(new Set(shards.map(({ id }) => id)).size, "agent")}` : `merged from ${parts}`;
}

/** Says how far a counterexample was shrunk. */
export function describeShrinking({ eventsBefore, eventsAfter, shrinkingCutShort }: ConvergeFailure): string {
  const events = plural(eventsBefore, "event");
  // Shrinking can add an event when it makes two overlapping calls sequential, so say "simplified" instead of "shrunk".
  if (shrinkingCutShort !== true && eventsAfter > eventsBefore) return `simplified to ${plural(eventsAfter, "event")}`;
  if (shrinkingCutShort !== true) return `${events} shrunk to ${formatNumber(eventsAfter)}`;
  if (eventsAfter >= eventsBefore) return `${events}, not shrunk: there was no time left`;
  return `${events} shrunk to ${formatNumber(eventsAfter)} before shrinking was cut short`;
}

/** Reports the largest schedule sizes, because the search cannot find defects that need larger ones. */
export function describeLargestSchedules({ crdts, mode }: ConvergeResult): string[] {
  return crdts.flatMap(({ name, reached, evidence }) => {
    if (mode !== "fuzz" || !reached?.operations) return [];
    const [operation, row, where] = evidence?.actions ? ["action", "row", "a view"] : ["operation", "key", "one field"];
    const rows = reached.rows > 1 ? `, and ${plural(reached.rows, row)} of ${where}` : "";
    return `${escapeAndTruncate(name, 60)}: the largest schedules reached ${plural(reached.operations, operation)}${rows}.`;
  });
}

/** How long the replicas of each application took to agree after the network had healed. */
export function describeConvergenceTimes({ crdts }: ConvergeResult): string[] {
  return crdts.flatMap(({ name, agreement }) => {
    if (agreement === undefined) return [];
    const rounds = Math.max(...Object.keys(agreement.schedulesByRounds).map(Number));
    const syncs =
      rounds === 0 ? "as soon as the pending messages had arrived" : `within ${plural(rounds, "round")} of syncs`;
    const time =
      agreement.longestMs > 0
        ? `, after waiting at most ${formatDuration(agreement.longestMs)} for their own timers`
        : "";
    return `${escapeAndTruncate(name, 60)}: after the network healed, the regions agreed ${syncs}${time}.`;
  });
}

/** Names the situations that never occurred. Data types with the same gaps share one sentence. */
export function describeCoverageGaps(result: ConvergeResult): string[] {
  const gaps = new Map<string, string[]>();
  for (const { name, sometimes, mutant } of result.crdts) {
    if (mutant !== undefined) continue;
    const missing = Object.entries(sometimes).filter(([, count]) => count === 0);
    if (missing.length === 0) continue;
    const what = joinWithAnd(missing.map(([never]) => escapeAndTruncate(never, 120)));
    gaps.set(what, [...(gaps.get(what) ?? []), escapeAndTruncate(name, 60)]);
  }
  return [...gaps].map(
    ([what, names]) => `${joinWithAnd(names)}: not tested, because there was no schedule in which ${what}.`,
  );
}

/**
 * Reports the latency cost of data types that avoid conflicts by waiting for other regions. In-memory schedules do not
 * show that wait.
 */
export function describeWriteWaits(result: ConvergeResult): string[] {
  return result.crdts.flatMap(({ name, writesWaitFor }) =>
    writesWaitFor === undefined
      ? []
      : [
          `${escapeAndTruncate(name, 60)} trades latency for consistency. A write waits for ${escapeAndTruncate(writesWaitFor, 300)}.`,
        ],
  );
}

/** What an exhaustive search covered, in one sentence each. */
export function describeExhaustiveCoverage(result: ConvergeResult): string[] {
  return result.crdts.flatMap(({ name, exhaustive }) => {
    if (exhaustive === undefined) return [];
    const { depth, schedules, pruned, exhausted, estimatedSchedules, symmetry, notes } = exhaustive;
    const covered = `${escapeAndTruncate(name, 60)}: ${exhausted ? "every" : "not every"} schedule of up to ${plural(depth, "event")} was run: ${formatNumber(schedules)}${estimatedSchedules === undefined ? "" : ` of about ${formatNumber(estimatedSchedules)}`}, with ${formatNumber(pruned)} more skipped as equivalent. ${exhausted ? "The search space was fully covered." : "The search space was not fully covered."}`;
    return [
      covered,
      ...(symmetry
        ? [
            "Schedules that only swap the regions' roles were run once, so bugs that depend on the order of ids may be missed. --no-symmetry runs them all.",
          ]
        : []),
      ...notes.map((note) => escapeAndTruncate(note, 300)),
    ];
  });
}

export interface MessageArrow {
  number: number;
  from: { region: number; step: number };
  /** Where the message arrived or was lost. Undefined if it was still in flight. */
  to: { region: number; step: number; lost: boolean } | undefined;
  /** The message's destination region. */
  target: number;
}

/** The messages of a counterexample as arrows between its steps. A message delivered twice is two arrows. */
export function listMessageArrows({ steps }: ConvergeFailure): MessageArrow[] {
  const sent = new Map<number, { region: number; step: number; target: number }>();
  const arrows: MessageArrow[] = [];
  const arrived = new Set<number>();
  for (const [index, step] of steps.entries()) {
    if (step.received !== undefined) {
      const { number, from, to } = step.received;
      const origin = sent.get(number);
      arrived.add(number);
      arrows.push({
        number,
        from: { region: origin?.region ?? from, step: origin?.step ?? Math.max(0, index - 1) },
        to: { region: to, step: index, lost: step.kind === "lose" },
        target: to,
      });
    }
    for (const { number, from, to } of step.sent ?? []) sent.set(number, { region: from, step: index, target: to });
  }
  for (const [number, { region, step, target }] of sent) {
    if (!arrived.has(number)) arrows.push({ number, from: { region, step }, to: undefined, target });
  }
  return arrows;
}

/** A step's hybrid logical clock, as "(l, c)". Without one, shows the wall clock, and only for a clock jump. */
export function clockLabel({ clock, kind }: ConvergeStep): string {
  if (clock === undefined) return "";
  if (clock.l === undefined) return kind === "clock" ? `it shows ${formatNumber(clock.wallMs)} ms` : "";
  return `(${clock.l}, ${clock.c ?? 0})`;
}

/** The regions of a counterexample. Other schedules of the same data type may have more regions. */
export const regionIdsOf = ({ regionIds }: ConvergeCrdt, { values }: ConvergeFailure): readonly string[] =>
  regionIds.slice(0, values?.length);

/** A changed path within a value, with its old and new content. Undefined content means that the path is absent. */
interface Change {
  /** The path of the changed field, such as `counters.a`. Empty for the whole value. */
  place: string;
  before: string | undefined;
  after: string | undefined;
}

/**
 * The differences between two values of a replica. The values are texts such as `{counters: Map{"a": 1}, sets:
 * Map{}}`. Objects and maps are compared entry by entry, everything else as a whole.
 */
export function diffReplicaValues(before: string | undefined, after: string): Change[] {
  const [old, now] = [entriesOf(before ?? "{}"), entriesOf(after)];
  const places = new Set([...old.keys(), ...now.keys()]);
  return [...places]
    .map((place) => ({ place, before: old.get(place), after: now.get(place) }))
    .filter((change) => change.before !== change.after);
}

/** Flattens a printed object or Map into entries keyed by path. Unparsable text becomes a single entry. */
function entriesOf(text: string): Map<string, string> {
  const entries = new Map<string, string>();
  const rest = readValue(text.trim(), [], entries);
  return rest?.trim() === "" ? entries : new Map([["", text]]);
}

/** Parses one printed value into `entries`, and returns the remaining text. Undefined on a syntax error. */
function readValue(text: string, path: readonly string[], entries: Map<string, string>): string | undefined {
  const opening = /^(?:Map\s*)?\{\s*/.exec(text)?.[0];
  if (opening === undefined) {
    const leaf = leafOf(text);
    entries.set(path.join("."), leaf.trim());
    return text.slice(leaf.length);
  }
  let rest = text.slice(opening.length);
  while (!rest.startsWith("}")) {
    const [whole, quoted, bare] = /^(?:"((?:[^"\\]|\\.)*)"|([^\s:,{}"]+))\s*(?::|=>)\s*/.exec(rest) ?? [];
    const after =
      whole === undefined ? undefined : readValue(rest.slice(whole.length), [...path, quoted || bare || '""'], entries);
    if (after === undefined) return undefined;
    rest = after.replace(/^\s*,?\s*/, "");
  }
  return rest.slice(1);
}

/** The text up to the next comma or closing bracket, skipping quoted and bracketed parts. */
function leafOf(text: string): string {
  let depth = 0;
  for (let index = 0; index < text.length; index += 1) {
    const character = text[index] ?? "";
    if (character === '"') {
      index = endOfString(text, index);
    } else if ("[({".includes(character)) {
      depth += 1;
    } else if ("])}".includes(character)) {
      if (depth === 0) return text.slice(0, index);
      depth -= 1;
    } else if (character === "," && depth === 0) {
      return text.slice(0, index);
    }
  }
  return text;
}

function endOfString(text: string, start: number): number {
  for (let index = start + 1; index < text.length; index += 1) {
    if (text[index] === "\\") index += 1;
    else if (text[index] === '"') return index;
  }
  return text.length;
}
