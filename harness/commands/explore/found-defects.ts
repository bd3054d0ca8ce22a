// Announces, orders and stores the defects of a lock search, for `harness explore` and `harness lock` alike.

import { join, relative } from "node:path";
import { rootCauseOfSchedule } from "../../../reports/evidence/schedule-cause.ts";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import { formatReplayCommand } from "../../core/config/rerun-command.ts";
import { sortBySeverity } from "../../lock/checks/registry.ts";
import type { Defect } from "../../lock/explore/defects.ts";
import { isRealFault } from "../../lock/explore/faults.ts";
import { type LockUnderSearch, planOfSchedule } from "../../lock/explore/play.ts";
import { describeScheduleSteps } from "../../lock/explore/schedule.ts";
import type { ExploredDefect } from "../../results/explore-schema.ts";
import type { AcceptedFinding } from "../../results/known.ts";
import { defectPlanFileName } from "../../results/store.ts";
import type { CommandIo } from "../io.ts";
import type { Run } from "../run.ts";
import { explainDefect, withRelativePlaces } from "./defect-source.ts";

type LockRun = Run<"explore"> | Run<"lock">;

/**
 * Prints the titles of confirmed defects. It skips those that may be accepted, because that is decided only after the
 * search.
 */
export function announceDefects(
  defects: readonly Defect[],
  known: readonly AcceptedFinding[],
  { progress }: CommandIo,
): void {
  const checkOf = (tag: string): string => tag.split(": ")[0]!;
  for (const { inherent, tag, findings } of defects) {
    if (inherent || known.some(({ cause = tag }) => checkOf(cause) === checkOf(tag))) continue;
    progress.announce(`Found: ${rootCauseOfSchedule(findings).title}.`);
  }
}

interface DefectContext {
  number: number;
  /** The stored findings, to which the defect refers by index. */
  findings: Defect["findings"];
  subject: LockUnderSearch;
  run: LockRun;
  cwd: string;
}

/** Writes the plan of a defect's smallest schedule to the run folder, and returns the defect as a result stores it. */
export function storeDefect(
  { findings, consequences, schedule, faultCalls, mistakenTags: _, ...defect }: Defect,
  { number, findings: all, subject, run, cwd }: DefectContext,
): ExploredDefect {
  const file = defectPlanFileName(number);
  return {
    ...defect,
    file,
    contrast: defect.contrast && withRelativePlaces(defect.contrast, cwd),
    findings: findings.map((finding) => all.indexOf(finding)),
    consequences: consequences.map((finding) => all.indexOf(finding)),
    ...explainDefect({ schedule, findings, faultCalls }, cwd),
    replay: storePlan(file, planOfSchedule(schedule, subject), run, cwd),
  };
}

/**
 * Whether the injected fault may be incidental to the defect, in which case the fix suggested for that fault would not
 * help.
 */
const isUncertain = ({ needsExactTiming, schedule, findings }: Defect): boolean =>
  schedule.faults.length > 0 && (needsExactTiming || findings[0]!.diagnosis?.isObservation === true);

/**
 * Sorts defects by their number of faults, with the tolerated ones last. Among equals, diagnosed and simple ones come
 * first.
 */
export function sortDefectsBySeverity(defects: readonly Defect[]): Defect[] {
  const ranked = sortBySeverity(defects.map(({ findings }) => findings[0]!));
  const group = ({ inherent, schedule, findings }: Defect) =>
    inherent
      ? Number.MAX_SAFE_INTEGER
      : 2 * schedule.faults.filter(isRealFault).length + Number(!findings.some(({ diagnosis }) => diagnosis));
  const setup = (defect: Defect) =>
    Math.sign(describeScheduleSteps(defect.schedule).length) +
    Number(defect.schedule.faults.some(isRealFault)) +
    Number(isUncertain(defect));
  const rank = ({ findings }: Defect) => ranked.indexOf(findings[0]!);
  return defects.toSorted((a, b) => group(a) - group(b) || setup(a) - setup(b) || rank(a) - rank(b));
}

/** Writes a plan into the run folder, and returns the command that replays it. */
export function storePlan(file: string, plan: LockPlan, run: LockRun, cwd: string): string {
  run.storing(() => run.folder.writePlan(plan, file));
  return formatReplayCommand(relative(cwd, join(run.folder.path, file)), { virtual: true });
}
