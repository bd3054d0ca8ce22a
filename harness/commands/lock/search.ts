import { appendKeyBlockedDuration } from "../../../reports/evidence/describe.ts";
import { rootCauseOfSchedule } from "../../../reports/evidence/schedule-cause.ts";
import type { Finding } from "../../contracts/check.ts";
import type { LockPlan, PlannedTrial } from "../../contracts/lock-plan.ts";
import { formatRerunCommand } from "../../core/config/rerun-command.ts";
import { messageOf } from "../../core/errors.ts";
import { isBuiltInWorkload } from "../../core/folders.ts";
import { exploreLock, type LockExploration, violatesExclusionWithoutFaults } from "../../lock/explore/explore.ts";
import { planOfSchedule } from "../../lock/explore/play.ts";
import { describeScheduleSteps } from "../../lock/explore/schedule.ts";
import { explainRealProcessFallback } from "../../lock/explore/unsimulated.ts";
import type { MatrixLock } from "../../lock/matrix/cells.ts";
import { listArmRounds } from "../../lock/run/planned-rounds.ts";
import { USUAL_WARNING } from "../../results/causes.ts";
import type { LockResult, LockSearchSummary } from "../../results/lock-schema.ts";
import type { Property } from "../../verdict/property.ts";
import { verdictOf } from "../../verdict/verdict.ts";
import { type Warning, warning, warningAbout } from "../../verdict/warnings.ts";
import { withRelativeSourceLocations } from "../explore/defect-source.ts";
import { formatLockArgument, makeRealProcessCrossCheck, prepareLockForSearch } from "../explore/explore.ts";
import { announceDefects, sortDefectsBySeverity, storeDefect } from "../explore/found-defects.ts";
import type { CommandIo } from "../io.ts";
import type { Run } from "../run.ts";
import { isUnusableLockError, planFallbackLockTrials } from "./unsearched.ts";

export interface BackgroundLockSearch {
  ended: Promise<void>;
  /**
   * Awaits the virtual-time search, and returns the extra rounds to run on real processes: replays of its defects, or
   * fallback tests if the lock could not be simulated.
   */
  trials(): Promise<readonly PlannedTrial[]>;
  /** Stops the virtual-time search, and returns its findings and any extra rounds that were planned from them. */
  end(): Promise<LockSearchResults>;
}

interface LockSearchResults {
  explored: LockSearchSummary[];
  trials: PlannedTrial[];
  warnings: Warning[];
  /** Why the run cannot pass, as sentences. */
  doubts: string[];
  /** For each lock that could not be simulated, the reason. */
  unsimulated: Map<string, string>;
}

/**
 * Schedules to search per second of planned load. Unlike a time limit, a count gives the same verdict on any machine.
 */
const SCHEDULES_A_SECOND = 20;
const MAX_SCHEDULES = 2_000;
/** How many defects of a lock are replayed on real processes. Each takes a few seconds. */
const MAX_REPLAYS = 3;
const LONGEST_REPLAY_MS = 15_000;

/**
 * Searches the locks in virtual time while the first baselines run. The search tries hundreds of fault schedules; real
 * rounds can try only a few.
 */
export function searchLocksForDefects(
  locks: readonly MatrixLock[],
  plan: LockPlan,
  run: Run<"lock">,
  io: CommandIo,
): BackgroundLockSearch {
  const over = new AbortController();
  const signal = AbortSignal.any([io.signal, over.signal]);
  const found: LockSearchResults = { explored: [], trials: [], warnings: [], doubts: [], unsimulated: new Map() };
  const { seed } = plan;
  const lastRound = listArmRounds(plan).at(-1)?.round.round ?? 0;
  const schedules = Math.min(
    MAX_SCHEDULES,
    Math.ceil((SCHEDULES_A_SECOND * plan.roundMs * plan.rounds.length) / 1_000),
  );

  async function searchLock(lock: MatrixLock): Promise<void> {
    const subject = await prepareLockForSearch(lock, plan.checks);
    // Search on one core, because the real workers are running on the others.
    const options = {
      seed,
      budget: { schedules },
      cores: 1,
      isBrief: true,
      hasKnownFindings: run.hasKnownFindings(lock.name),
      failsOnRealProcesses: makeRealProcessCrossCheck(subject, run, { ...io, signal }),
    };
    let announced = 0;
    const explored = await exploreLock(subject, {
      ...options,
      signal,
      supervisor: await run.supervisor(),
      keepsDefectsOnAbort: true,
      onDefects(all) {
        announceDefects(all.slice(announced), run.listKnownFindings(lock.name), io);
        announced = all.length;
      },
    });
    if (explored.gap && explored.defects.length === 0) throw new Error(explored.gap);
    const defects = sortDefectsBySeverity(explored.defects);
    const titles = defects.map(({ findings }) => rootCauseOfSchedule(findings).title);
    const harmless = describeHarmless(explored.suspicions);
    const unusual = describeHarmless(explored.suspicions.filter(({ tag }) => tag !== USUAL_WARNING));
    // Warn about harmless oddities only in the user's own lock. Users cannot fix a built-in lock, so only the report
    // lists its oddities.
    const warnings = [
      ...explored.warnings,
      ...(unusual && !isBuiltInWorkload(lock.module) ? [warning("lock: findings", unusual)] : []),
    ];
    const findings = [...defects.flatMap((one) => one.findings), ...defects.flatMap((one) => one.consequences)];
    const earlier = found.explored.flatMap((one) => one.defects ?? []).length;
    found.explored.push({
      arm: lock.name,
      schedules: explored.tried.schedules,
      mistakes: [...new Set(titles)],
      harmless,
      ...tableOf({ ...explored, defects }, io.cwd),
      defects: defects.map((one, at) =>
        storeDefect(one, { number: earlier + at + 1, findings, subject, run, cwd: io.cwd }),
      ),
      command: writeCommand(lock, seed, io, plan.checks),
    });
    found.warnings.push(...warnings.map((text) => warningAbout(`${lock.name} in virtual time`, text)));
    if (explored.doubt) found.doubts.push(explored.doubt);
    // Skip replaying the defects on real processes if the plan has no extra failure rounds (trials), because replays
    // need the same local servers and proxy.
    if (!plan.trials || signal.aborted) return;
    const replays = defects
      .map(({ tag, schedule }, index) => ({
        plan: planOfSchedule(schedule, subject),
        defect: { tag, title: titles[index]!, steps: describeScheduleSteps(schedule) },
      }))
      .filter((replay) => replay.plan.roundMs <= LONGEST_REPLAY_MS && replay.plan.topology !== "replicated");
    for (const { plan, defect } of replays.slice(0, MAX_REPLAYS)) {
      const rounds = plan.rounds.map((each) => ({ ...each, round: lastRound + found.trials.length + 1 }));
      found.trials.push({ scenario: "virtual-time", plan: { ...plan, rounds }, defect });
    }
  }

  async function replaceSearch(lock: MatrixLock, reason: string): Promise<void> {
    if (signal.aborted) return;
    found.unsimulated.set(lock.name, reason);
    const subject = `${lock.name} was not tested in virtual time`;
    if (!plan.trials) {
      found.doubts.push(
        `${subject}: ${reason} Connection faults were not tested. To run without them, add search to --skip-tests.`,
      );
      return;
    }
    found.warnings.push(warningAbout(subject, explainRealProcessFallback(reason)));
    found.trials.push(...(await planFallbackLockTrials(lock, plan, lastRound + found.trials.length)));
  }

  const searching = (async () => {
    for (const lock of locks) {
      await searchLock(lock).catch(async (error: unknown) => {
        if (isUnusableLockError(error)) found.doubts.push(error.message);
        else await replaceSearch(lock, messageOf(error));
      });
    }
  })();
  let replayed: PlannedTrial[] = [];
  return {
    ended: searching,
    async trials() {
      await searching;
      replayed = found.trials;
      return replayed;
    },
    async end() {
      over.abort(new Error("the run ended before."));
      await searching;
      return { ...found, trials: replayed };
    },
  };
}

/** Summarizes suspicious lock behavior that violated no check. */
function describeHarmless(suspicions: LockExploration["suspicions"]): string | undefined {
  if (suspicions.length === 0) return undefined;
  const titles = new Set(
    suspicions.map(({ findings }) => appendKeyBlockedDuration(rootCauseOfSchedule(findings).title, findings[0]!)),
  );
  return `${[...titles].join(". ")}. This alone does not fail the run.`;
}

const writeCommand = (lock: MatrixLock, seed: number, { cwd }: CommandIo, check?: readonly string[]): string =>
  formatRerunCommand("explore", { lock: formatLockArgument(lock, cwd), check, seed });

/**
 * Checks mutual exclusion in virtual time after a run without contention, in which a no-op lock would pass as the
 * fastest.
 */
export async function markLocksThatDoNotExclude(
  result: LockResult,
  locks: readonly MatrixLock[],
  run: Run<"lock">,
  io: CommandIo,
): Promise<LockResult> {
  const owner = { signal: io.signal, supervisor: await run.supervisor() };
  const rows: Extract<Property, { state: "not tested" }>[] = [];
  for (const lock of locks) {
    // A lock that cannot be simulated keeps its verdict from the real run.
    if (!(await violatesExclusionWithoutFaults(await prepareLockForSearch(lock), owner).catch(() => false))) continue;
    const message = `The real-time run did not expose a defect in ${lock.name}. In virtual time, two workers held the lock at the same time, even without faults. To reproduce this, run: ${writeCommand(lock, result.seed, io)}`;
    rows.push({ arm: lock.name, name: "mutual exclusion", state: "not tested", message });
  }
  if (rows.length === 0) return result;
  const doubts = rows.map(({ message }) => message);
  const others = result.properties.filter(({ arm, name }) => !rows.some((row) => row.arm === arm && row.name === name));
  const properties = [...rows, ...others];
  const leftOut = result.leftOut?.filter((line) => !line.startsWith("mutual exclusion: "));
  return { ...result, properties, leftOut, doubts, status: verdictOf(properties), statusReason: doubts.join(" ") };
}

/**
 * The properties and findings that the search adds to the run's result. Each passed property reports the search's total
 * number of schedules.
 */
function tableOf(
  { properties, defects, further, limits, tried }: LockExploration,
  cwd: string,
): Pick<LockSearchSummary, "properties" | "findings"> {
  const stored = (finding: Finding, steps: readonly string[] = []) => ({
    ...finding,
    message: [finding.message, "Found in virtual time.", ...steps].join(" "),
    evidence: withRelativeSourceLocations(finding, cwd).evidence.map((event) => ({ ...event, round: 0 })),
  });
  const findings = [
    ...defects.flatMap(({ findings, schedule }) =>
      findings.map((finding) => stored(finding, describeScheduleSteps(schedule))),
    ),
    ...[...defects.flatMap(({ consequences }) => consequences), ...further, ...limits].map((finding) =>
      stored(finding),
    ),
  ];
  return {
    findings,
    properties: properties.map((row) =>
      row.state === "held" ? { ...row, tested: { "schedules in virtual time": tried.schedules } } : row,
    ),
  };
}
