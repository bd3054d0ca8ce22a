import { existsSync } from "node:fs";
import { basename, dirname, join, resolve } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { causeOfDefect } from "../../../reports/defects/lock.ts";
import type { Finding } from "../../contracts/check.ts";
import { awaitsCommand } from "../../contracts/fault.ts";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import { withSourceLinesFrom } from "../../lock/checks/places.ts";
import { NO_BASELINE_MESSAGE } from "../../lock/result/status.ts";
import { findingTag } from "../../results/causes.ts";
import type { SourceExcerpt } from "../../results/common-schema.ts";
import type { LockResult } from "../../results/lock-schema.ts";
import { RESULT_FILE, readResult } from "../../results/store.ts";
import { quoteSource } from "../../traffic/places/quote-source.ts";
import { verdictOf } from "../../verdict/verdict.ts";
import { toStoredFinding } from "../explore/status.ts";
import { listPlannedFaults } from "./stored-plan.ts";

/** A defect that `harness explore` found. */
interface FoundDefect {
  tag: string;
  title: string;
  property?: string | undefined;
  /** True: no lock with a TTL can prevent this failure. */
  inherent: boolean;
  /**
   * The search's findings, whose commands have source lines, and those lines. Absent if the lines have changed since.
   */
  located?: { findings: readonly Finding[]; sources: SourceExcerpt[] } | undefined;
}

/** Looks up the lock defect that a stored plan file reproduces. Undefined if no search wrote the file. */
export function findDefectOfPlanFile(path: string): FoundDefect | undefined {
  if (!/^defect-\d+\.json$/.test(basename(path)) || !existsSync(join(dirname(path), RESULT_FILE))) return undefined;
  const result = readResult(dirname(path));
  const searches = result.kind === "explore" ? [result] : result.kind === "lock" ? (result.explored ?? []) : [];
  for (const { defects = [], findings = [] } of searches) {
    const defect = defects.find(({ file }) => file === basename(path));
    if (!defect) continue;
    const { tag, inherent, sources = [] } = defect;
    const located = sources.every(isUnchanged) ? { findings: findings as Finding[], sources } : undefined;
    const property = findings[defect.findings[0] ?? -1]?.property;
    return { tag, title: causeOfDefect({ findings }, defect).title, property, inherent, located };
  }
  return undefined;
}

const isUnchanged = ({ place, lines }: SourceExcerpt): boolean =>
  isDeepStrictEqual(quoteSource([{ place: resolve(place) }], ".")[0]?.lines, lines);

const ONE_SCHEDULE = "A replay runs only one schedule, so it cannot show that the lock is correct.";

/**
 * Judges the replay of a search's schedule. It passes only in virtual time, where the schedule is played exactly, and
 * only if it still tests the property that the defect violated.
 * @param defect undefined if the file was copied away from its run
 */
export function judgeScheduleReplay(replayed: LockResult, defect: FoundDefect | undefined): LockResult {
  const result = defect ? putReplayedDefectFirst(replayed, defect) : replayed;
  const { status, properties = [], simulated } = result;
  if (status !== "passed")
    return { ...result, statusReason: result.statusReason.replace(NO_BASELINE_MESSAGE, ONE_SCHEDULE) };
  const property = defect?.property;
  if (simulated && (property === undefined || properties.some(({ name }) => name === property))) return result;
  const message = simulated
    ? `The situation of the defect did not arise, so ${property} was not tested. Search again with \`harness explore\`.`
    : "The situation of the counterexample may not have arisen, because real delays vary. `--virtual` replays it exactly.";
  const untested = [...properties, { name: "the counterexample", state: "not tested", message } as const];
  return { ...result, properties: untested, status: verdictOf(untested), statusReason: message };
}

/** Moves the replayed defect to the top of the findings, and adds its source lines. */
function putReplayedDefectFirst(result: LockResult, { tag, located }: FoundDefect): LockResult {
  const findings = result.findings.map((finding) =>
    located
      ? { ...toStoredFinding(withSourceLinesFrom(located.findings, finding as Finding)), sources: located.sources }
      : finding,
  );
  return {
    ...result,
    findings: findings.toSorted((a, b) => Number(findingTag(b) === tag) - Number(findingTag(a) === tag)),
  };
}

/** Reports whether the replay reproduced the defect, and otherwise gives the likely reason and the next step. */
export function describeDefectReplay({ tag, title }: FoundDefect, result: LockResult, plan: LockPlan): string {
  const where = result.simulated ? "in virtual time" : "on real processes and a real Redis";
  if (result.findings.some((finding) => findingTag(finding) === tag))
    return `It happens ${result.simulated ? "again" : `${where}, too`}: ${title}.`;
  const missed = result.faults.filter(({ injectedAtMs }) => injectedAtMs === null).map(({ id }) => id);
  const why = listPlannedFaults(plan).some((fault) => missed.includes(fault.id) && awaitsCommand(fault))
    ? " A fault was not injected, because the lock never sent the command that triggers it."
    : result.simulated
      ? ""
      : " If the lock is unchanged, the defect may appear in another run, because real delays vary.";
  return (
    `In this run, the defect did not happen ${where}: ${title}.${why} ` +
    "To check a changed lock, run the regression test of the defect, or search again with `harness explore`."
  );
}
