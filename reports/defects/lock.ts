// The defects of `harness lock` and `harness explore --lock`. Both show a search's shrunk schedules, if there are any.

import type { Finding } from "../../harness/contracts/check.ts";
import {
  beginAlike,
  type FailureCause,
  findingTag,
  nameRootCause,
  type ShownFinding,
} from "../../harness/results/causes.ts";
import type { ExploredDefect, ExploreResult } from "../../harness/results/explore-schema.ts";
import { LONG_USE_CLASSES } from "../../harness/results/leak-classes.ts";
import type { LockResult } from "../../harness/results/lock-schema.ts";
import type { IdentifiedFinding } from "../../harness/results/tested.ts";
import { formatAdvisedTtl } from "../../harness/results/ttl.ts";
import { groupFindingsByCause } from "../evidence/describe.ts";
import { clipFaultsToEvidence, faultsDuringFinding } from "../evidence/lanes.ts";
import { rootCauseOfSchedule } from "../evidence/schedule-cause.ts";
import { isUserCode } from "../evidence/source.ts";
import { formatDuration, formatNumber, plural } from "../format.ts";
import type { Defect } from "./defect.ts";
import { describeCause } from "./history.ts";
import { describeContrast } from "./lock-contrast.ts";

/** A root cause with all its symptoms. `searched` is absent if only a round or a trial showed it. */
interface LockBug {
  cause: FailureCause;
  consequences: ShownFinding[];
  searched?: ExploredDefect;
}

export const causeOfDefect = ({ findings }: Pick<ExploreResult, "findings">, defect: ExploredDefect): FailureCause =>
  rootCauseOfSchedule(defect.findings.map((index) => findings[index] as Finding));

export function listLockDefects(result: LockResult | ExploreResult, found: readonly IdentifiedFinding[]): Defect[] {
  const bugs = listBugs(result);
  const owners = found.map(({ subject, kind, causes = [] }) =>
    [kind, ...causes].map((tag) => findBug(bugs, subject, tag)).findLast(Boolean),
  );
  // If another defect accounts for all of a defect's violations, both list them. Otherwise this defect could not be
  // accepted.
  const listShared = ({ cause }: LockBug) =>
    found.filter(({ subject, kind }) => !cause.inherent && subject === cause.arm && kind === findingTag(cause.root));
  return bugs.map((bug) => ({
    ...(bug.searched ? describeSearched(bug, bug.searched) : describeObserved(bug, result)),
    findings: owners.includes(bug) ? found.filter((_, index) => owners[index] === bug) : listShared(bug),
  }));
}

function listBugs(result: LockResult | ExploreResult): LockBug[] {
  const searches = result.kind === "explore" ? [result] : (result.explored ?? []);
  const searchedBugs = searches.flatMap(({ defects = [], findings = [] }) =>
    defects.map((searched) => ({
      searched,
      cause: causeOfDefect({ findings }, searched),
      consequences: searched.consequences.map((index): ShownFinding => findings[index]!),
    })),
  );
  const listed = new Set(result.kind === "explore" ? result.defects.flatMap(({ findings }) => findings) : []);
  const bugs: LockBug[] = [...searchedBugs];
  for (const cause of groupFindingsByCause(result.findings.filter((_, index) => !listed.has(index)))) {
    const same = cause.inherent ? undefined : findBug(searchedBugs, cause.arm, findingTag(cause.root));
    if (same) same.consequences.push(...cause.findings.filter((one) => !hasSymptom(same, findingTag(one))));
    else bugs.push({ cause, consequences: [] });
  }
  // The same mistake can also occur after a fault that excuses it. That is no finding of its own.
  const isExcusedRepeat = ({ cause }: LockBug) =>
    cause.inherent && bugs.some((other) => hasSameRoot(other.cause, cause));
  return bugs.filter((bug) => !isExcusedRepeat(bug));
}

const hasSameRoot = (failing: FailureCause, { arm, root }: FailureCause): boolean =>
  !failing.inherent && failing.arm === arm && root.check === "ownership" && beginAlike(failing.root, root);

const hasSymptom = ({ cause, consequences }: LockBug, tag: string): boolean =>
  [...cause.findings, ...consequences].some((finding) => findingTag(finding) === tag);

/** Finds a lock's bug by its root cause, or else by one of its symptoms. */
function findBug(bugs: readonly LockBug[], arm: string, tag = ""): LockBug | undefined {
  const own = bugs.filter(({ cause }) => cause.arm === arm && !cause.inherent);
  return (
    own.find(({ cause }) => findingTag(cause.root) === tag) ??
    own.find(({ cause }) => nameRootCause(findingTag(cause.root)) === nameRootCause(tag)) ??
    own.find((bug) => hasSymptom(bug, tag))
  );
}

function describeSearched({ cause, consequences }: LockBug, searched: ExploredDefect): Defect {
  const { steps, faults, sources, inherent, replay, test, contrast } = searched;
  const defect = describeCause(cause, { consequences, faults: clipFaultsToEvidence(faults ?? [], cause.findings[0]) });
  // Omit a faulted command's line if a step already shows it.
  const conditions = steps.map((step) =>
    step.replace(/ That \w+ is sent at (\S+)\.$/, (whole, at) =>
      defect.steps.some(({ place }) => place === at) ? "" : whole,
    ),
  );
  return {
    ...defect,
    place: defect.place ?? sources?.find(({ place }) => isUserCode(place))?.place,
    ...(contrast && describeContrast(contrast, defect, cause.findings[0].evidence[0]?.atNs ?? 0)),
    sources,
    trigger: [...((faults ?? steps).length === 0 ? ["No fault is needed."] : []), ...conditions].join(" "),
    replay,
    isTolerated: inherent,
    details: [describeDiscovery(searched)],
    ...(inherent ? { fix: undefined } : { test }),
  };
}

function describeDiscovery(defect: ExploredDefect): string {
  const { faults, steps, faultsBefore, foundAfter, foundAfterMs, needsExactTiming, inherent } = defect;
  const needed = faults?.length === 0 ? 0 : steps.length;
  const sentences = [
    `Found after ${plural(foundAfter, "schedule")} (${formatDuration(foundAfterMs)})${inherent ? "" : ", and reproduced in a fresh process"}.`,
    needed > 0 &&
      needed < faultsBefore &&
      `The search had injected ${faultsBefore} faults, and the failure needs ${needed === 1 ? "one" : needed} of them.`,
    needsExactTiming && "It needs exact timing, so a run on a real Redis may miss it.",
    !inherent && "After a fix, search again, because one defect can hide another.",
  ];
  return sentences.filter(Boolean).join(" ");
}

function describeObserved({ cause }: LockBug, result: LockResult | ExploreResult): Defect {
  if (findingTag(cause.root) in LONG_USE_CLASSES) return describeLongUse(cause, result);
  if (result.kind === "explore") return describeCause(cause);
  const defect = describeCause(cause, { faults: faultsDuringFinding(result, cause.findings[0]) });
  const { sources } = result.findings.find((finding) => finding === cause.root) ?? {};
  return {
    ...defect,
    sources,
    title: defect.title + describeFrequency(cause, result),
    ...adviseOnTtl(defect, cause, result),
  };
}

/** A leak or a lost wake-up has no timeline, and no plan that replays it. The run's own command finds it again. */
function describeLongUse(cause: FailureCause, { findings, replay }: LockResult | ExploreResult): Defect {
  const { sources } = findings.find((finding) => finding === cause.root) ?? {};
  return { ...describeCause(cause), diagram: undefined, sources, place: sources?.[0]?.place, replay };
}

function describeFrequency({ arm, told }: FailureCause, { arms }: LockResult): string {
  const { check, count } = told;
  const { jobs, failover } = arms.find(({ name }) => name === arm) ?? {};
  if (findingTag(told) === "exclusion: lost in a failover" && failover?.lostLocks === count)
    return ` (${formatNumber(count)} of ${plural(failover.heldLocks, "lock")})`;
  // The job total excludes the trials, so it applies only if all duplicates came from the rounds.
  if (check === "duplicates" && jobs?.duplicated === count)
    return ` (${formatNumber(count)} of ${plural(jobs.offered, "job")})`;
  return count === 1 ? "" : ` (${formatNumber(count)} times)`;
}

/** Adds the measured job times to a defect that a short TTL caused. */
function adviseOnTtl({ notes, fix }: Defect, { findings }: FailureCause, result: LockResult): Partial<Defect> {
  const { ttlMs } = result.plan;
  const { jobTimeP999Ms, suggestedTtlMs } = result.advice;
  const hasExpired = findings.some((finding) => findingTag(finding) === "exclusion: expired hold");
  if (!hasExpired || ttlMs === undefined || ttlMs >= (jobTimeP999Ms ?? 0)) return {};
  const times = `The lease was ${formatDuration(ttlMs)}, and jobs held the lock for up to ${formatDuration(jobTimeP999Ms)}.`;
  const ttl = suggestedTtlMs ? ` For this run's jobs, use --ttl ${formatAdvisedTtl(suggestedTtlMs)} or more.` : "";
  return { notes: [...notes, times], fix: fix && fix + ttl };
}
