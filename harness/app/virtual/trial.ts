// One schedule of `harness app --virtual`: the baseline, and then the common trial with the faults of the search.

import type { Sim } from "../../contracts/simulation.ts";
import { UsageError } from "../../core/errors.ts";
import { duration } from "../../core/words.ts";
import { waitUntil } from "../../program/clock.ts";
import { quotedAnswers } from "../../program/http.ts";
import { type AppPlan, findTimetable } from "../../program/plan.ts";
import { listAnswers, listMarks } from "../../program/record/events.ts";
import { quotedLines } from "../../program/shell.ts";
import { Ticker } from "../../program/ticker.ts";
import { takeInventory } from "../../program/virtual/inventory.ts";
import { Service, START_WITHIN_MS } from "../../program/virtual/service.ts";
import type { AppPlace } from "../../simulation/scene/app-driver.ts";
import { learnJobNames } from "../infer/job-names.ts";
import type { StoredWork } from "../infer/stored-work.ts";
import { isMissing, isUndone } from "../judge/guarantee.ts";
import { readLedger } from "../record/ledger.ts";
import { RECONNECT_MS } from "../trial/recovery-bound.ts";
import { findsOwnWork, msToNs, nsToMs } from "../trial/testbed.ts";
import { playTrial } from "../trial/trial.ts";
import { watchDeploys } from "./deploys.ts";
import { keepExecutedCommands } from "./expired-lease.ts";
import { waitForLateJobs } from "./late-work.ts";
import { listLoads, offerLoad } from "./loads.ts";
import { describeResidue, findResidue, type Leftover } from "./residue.ts";
import { type Baseline, makeTestbed, NO_PROGRESS_TIMEOUT_MS, openStoredWork } from "./testbed.ts";
import { TickLoad } from "./tick-load.ts";
import { watchUntakenJobs } from "./untaken-jobs.ts";
import { concludeBaseline, concludeTrial, hasNewLoss, narrowPlan } from "./verdict.ts";

/** A resource counts as leaked after this time. It exceeds the 10 s after which pg's pool closes an idle connection. */
const RESIDUE_STAYS_MS = 15_000;

/** A counterexample names its commands by their count. So a change of the work or the times before the end of the faults can invalidate stored ones. */
export async function runVirtualTrial(sim: Sim, plan: AppPlan, place: AppPlace): Promise<void> {
  const service = new Service(sim, plan, place);
  const stored = openStoredWork(service);
  const findUntaken = watchUntakenJobs(service, stored);
  const warnOfDeploys = watchDeploys(service);
  keepExecutedCommands(service);
  await service.start();
  place.scene.reachMoment("(start)", service.workers);
  if (!(await service.awaitStart())) {
    if (!service.workers.some(({ isExpected }) => isExpected))
      throw refuse(service, "The program ended before it listened at PORT. Give the command that starts its server.");
    const limit = duration(msToNs(plan.startWithinMs ?? START_WITHIN_MS));
    throw refuse(service, `No process listened within ${limit}. Try --start-within.`);
  }
  place.scene.loads = listLoads(service);
  const timetable = findTimetable(plan);
  service.ticker = timetable && new Ticker(timetable, service.recorder);
  const ticks = service.ticker && new TickLoad(service, service.ticker);
  const baseline = await (ticks ? playFirstTick(service, ticks) : playBaseline(service, stored, findUntaken));
  // Clock skew applies from start-up, so with it the first tick is not a fault-free baseline.
  if (!(ticks && service.hasHadFaults) && concludeBaseline(service, baseline) === "over") return;
  service.isInBaseline = false;
  const testbed = makeTestbed(service, stored, baseline, ticks?.passUntil);
  let left: Leftover[] = [];
  const outcome = await playTrial(testbed, {
    usualMs: 2 * service.paceMs,
    async inject() {
      await (ticks ? ticks.play() : sim.run(() => offerLoad(service, testbed, stored)));
      await sim.settle();
    },
    async awaitLateWork() {
      ticks?.checkTimetable();
      const isDone = () => !testbed.ledger().some(isMissing) || !hasNewLoss(service, baseline);
      if (!isDone()) await waitForLateJobs(service, isDone);
    },
    // Look for leaks now, before a restart closes the old workers' connections.
    async afterFirstAttempt() {
      ticks?.checkTimetable();
      warnOfDeploys();
      service.afterProbe = takeInventory(place.scene);
      left = findResidue(baseline.inventory, service.afterProbe);
    },
  });
  const { check: command } = narrowPlan(service, plan);
  if (command !== undefined) await check(service, command);
  // Record the leaks before judging, so that a violation can name them as its cause.
  if (left.length > 0) place.scene.residue = describeResidue(left);
  concludeTrial(service, baseline);
  if (place.scene.isOver || outcome !== "well") return;
  const lasting = await filterPersistentLeftovers(service, baseline, left);
  place.scene.residue = lasting.length > 0 ? describeResidue(lasting) : undefined;
}

/** Keeps the leftovers that remain untouched for `RESIDUE_STAYS_MS`. */
async function filterPersistentLeftovers(
  service: Service,
  baseline: Baseline,
  left: readonly Leftover[],
): Promise<Leftover[]> {
  if (left.length === 0) return [];
  await service.clock.sleep(RESIDUE_STAYS_MS);
  const later = findResidue(baseline.inventory, takeInventory(service.place.scene));
  return later.filter(({ identity }) => left.some((one) => one.identity === identity));
}

/** The baseline of a cron job. It reports no events of its own, because one ledger covers all ticks. */
async function playFirstTick(service: Service, ticks: TickLoad): Promise<Baseline> {
  await ticks.playBaseline();
  if (service.activity.workedNs() === 0 && !service.hasHadFaults) {
    const [first] = listMarks(service.recorder.events, "tick");
    const now = service.ticker!.formatTime(service.recorder.now());
    throw refuse(
      service,
      `Work was due at ${first!.detail.name}, and no effect came until ${now}. Check --due and the effect.`,
      "BAD_VALUE",
    );
  }
  ticks.checkTimetable();
  return {
    events: 0,
    units: [],
    names: learnJobNames(service.plan, []),
    inventory: takeInventory(service.place.scene),
  };
}

/** Work without faults. It shows how fast the program works, and what its producer adds. */
async function playBaseline(
  service: Service,
  stored: StoredWork,
  findUntaken: () => Promise<string | undefined>,
): Promise<Baseline> {
  const { plan, clock, recorder, load } = service;
  const startNs = recorder.now();
  const readUnits = () => readLedger(plan, recorder.events).units;
  /** When work was done: its effects, or without them its acceptance. */
  function listWorkTimes(): number[] {
    const acceptance = plan.work.from === "command" ? "deliver" : "arrive";
    const op = plan.effects ? "effect" : acceptance;
    return recorder.events.flatMap((event) =>
      event.op === op && event.phase === "ok" && event.atNs >= startNs ? event.atNs : [],
    );
  }
  function measurePaceMs(): number {
    const times = [startNs, ...listWorkTimes()];
    return Math.max(0, ...times.slice(1).map((atNs, index) => nsToMs(atNs - times[index]!)));
  }
  function isDone(): boolean {
    const times = listWorkTimes();
    if (findsOwnWork(service)) return times.length > plan.workers;
    if (load.pending() > 0 || readUnits().some(isUndone)) return false;
    if (plan.work.from !== "command") return true;
    // A batch's size is unknown, so it counts as done when its effects stop.
    return times.length > 0 && recorder.now() - times.at(-1)! > msToNs(1_000 + 2 * measurePaceMs());
  }

  await load.add(plan.workers);
  await waitUntil(clock, isDone, NO_PROGRESS_TIMEOUT_MS);
  await service.effects.caughtUp();
  const advice = findsOwnWork(service) ? " If it is a scheduled job, say when it runs with --due." : "";
  if (listWorkTimes().length === 0)
    throw refuse(
      service,
      `Without any fault, ${plan.effects ? "no job had an effect" : "no work was accepted"}.${advice}`,
    );
  const acceptedMs = clock.nowMs();
  const untaken = await findUntaken();
  if (untaken) throw refuse(service, untaken);
  service.paceMs = Math.max(measurePaceMs(), clock.nowMs() - acceptedMs);
  const names = learnJobNames(plan, recorder.events);
  const [later] = findsOwnWork(service) ? [] : await stored.noteAllDone();
  if (later !== undefined)
    service.place.scene.remarks.warnings.later = `Without any fault, jobs stayed in ${later}, and the run does not wait for them. If they are retries, they may repeat an effect: shorten their delay for the test.`;
  return { events: recorder.events.length, units: readUnits(), names, inventory: takeInventory(service.place.scene) };
}

/** A client may hold back its writes until it has connected again, so the check waits for that. */
async function check(service: Service, command: string): Promise<void> {
  const { plan, clock, recorder } = service;
  const { healedNs } = listMarks(recorder.events, "healing")[0]!.detail;
  const waitMs = service.hasHadFaults ? (plan.recoverWithinMs ?? RECONNECT_MS) : 0;
  await clock.sleep(Math.max(0, nsToMs(healedNs) + waitMs - clock.nowMs()));
  await service.check(command);
}

function refuse({ sim, recorder }: Service, why: string, code = "NO_EFFECT"): UsageError {
  const lines = sim.output.slice(-12).map(({ process, text }) => `${process} | ${text}`);
  const answers = listAnswers(recorder.events).map(({ detail }) => detail);
  const output = lines.length === 0 && answers.length > 0 ? "" : quotedLines(lines);
  return new UsageError(`${why}${output}${quotedAnswers(answers)}`, { code });
}
