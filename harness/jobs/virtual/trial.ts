// Runs one simulated test case of `harness app --virtual`: jobs without faults first, then the injected faults and a
// recovery check.

import type { Sim } from "../../contracts/simulation.ts";
import { UsageError } from "../../core/errors.ts";
import { formatMilliseconds } from "../../core/words.ts";
import { waitUntil } from "../../service/clock.ts";
import { quotedAnswers } from "../../service/http.ts";
import { type AppPlan, findTimetable } from "../../service/plan.ts";
import { adviseOnJobName } from "../../service/queues/job-options.ts";
import { listAnswers, listMarks } from "../../service/record/events.ts";
import { quotedLines } from "../../service/shell.ts";
import { Ticker } from "../../service/ticker.ts";
import { takeInventory } from "../../service/virtual/inventory.ts";
import { Service, START_WITHIN_MS } from "../../service/virtual/service.ts";
import type { AppPlace } from "../../simulation/scene/app-driver.ts";
import { warning } from "../../verdict/warnings.ts";
import { learnJobNames } from "../infer/job-names.ts";
import type { QueueInspector } from "../infer/stored-work.ts";
import { isMissing, lacksEffect } from "../judge/guarantee.ts";
import { readJobs } from "../record/ledger.ts";
import { RECONNECT_MS } from "../trial/recovery-bound.ts";
import { playTrial } from "../trial/trial.ts";
import { createsOwnJobs, msToNs, nsToMs } from "../trial/trial-testbed.ts";
import { recordExecutedCommands } from "./causes.ts";
import { trackJobsInterruptedByShutdown } from "./deploys.ts";
import { waitForLateJobs } from "./late-work.ts";
import { listWorkloads, runWorkload } from "./loads.ts";
import { listSingleWorkerWorkload, runSingleWorker, SINGLE_WORKER_WORKLOAD } from "./ordinary-events.ts";
import { describeLeaks, findLeaks, isKeyLeak, type Leak } from "./residue.ts";
import { type Baseline, makeTestbed, NO_PROGRESS_TIMEOUT_MS, openQueueInspector } from "./simulated-testbed.ts";
import { CronWorkload } from "./tick-load.ts";
import { createUnconsumedQueueCheck } from "./untaken-jobs.ts";
import { dropInapplicableChecks, hasUnreportedJobLoss, judgeBaseline, judgeTrial } from "./verdict.ts";

/**
 * A connection or lock counts as leaked if it is still unused after this delay. The delay exceeds the 10 s after which
 * pg's pool closes idle connections.
 */
const LEAK_RECHECK_DELAY_MS = 15_000;

/**
 * Runs one simulated test case. Replay files identify commands by position, so changing the workload or timing before
 * the faults end can break them.
 */
export async function runVirtualTrial(sim: Sim, plan: AppPlan, place: AppPlace): Promise<void> {
  const service = new Service(sim, plan, place);
  const stored = openQueueInspector(service);
  const findUntaken = createUnconsumedQueueCheck(service, stored);
  const warnOfDeploys = trackJobsInterruptedByShutdown(service);
  recordExecutedCommands(service);
  await service.start();
  place.scene.reachMoment("(start)", service.workers);
  if (!(await service.awaitStart())) {
    if (!service.workers.some(({ isExpected }) => isExpected))
      throw usageError(
        service,
        "The program exited before it listened on PORT. Pass the command that starts its HTTP server.",
      );
    const limit = formatMilliseconds(plan.startWithinMs ?? START_WITHIN_MS);
    throw usageError(service, `No process listened within ${limit}. Try --start-within.`);
  }
  place.scene.loads = [...listWorkloads(service), ...listSingleWorkerWorkload(service)];
  const timetable = findTimetable(plan);
  service.ticker = timetable && new Ticker(timetable, service.recorder);
  const ticks = service.ticker && new CronWorkload(service, service.ticker);
  const baseline = await (ticks ? runCronBaseline(service, ticks) : runBaseline(service, stored, findUntaken));
  // Check the fault-free phase, unless a cron job already had a fault during its first run, as with clock skew from
  // start-up.
  if (!(ticks && service.hasHadFaults) && judgeBaseline(service, baseline) === "over") return;
  service.isInBaseline = false;
  const testbed = makeTestbed(service, stored, baseline, ticks?.passUntil);
  const hasSingleWorker = service.loadName === SINGLE_WORKER_WORKLOAD;
  if (hasSingleWorker && !(await runSingleWorker(service, testbed))) return;
  let left: Leak[] = [];
  const outcome = await playTrial(testbed, {
    usualMs: 2 * service.paceMs,
    async inject() {
      if (!hasSingleWorker) await (ticks ? ticks.play() : sim.run(() => runWorkload(service, testbed, stored)));
      await sim.settle();
    },
    async awaitLateWork() {
      ticks?.checkTimetable();
      const isDone = () => !testbed.ledger().some(isMissing) || !hasUnreportedJobLoss(service, baseline);
      if (!isDone()) await waitForLateJobs(service, isDone);
    },
    // Look for leaks now, before a restart closes the old workers' connections.
    async afterFirstAttempt() {
      ticks?.checkTimetable();
      warnOfDeploys();
      service.afterProbe = takeInventory(place.scene);
      left = findLeaks(baseline.inventory, service.afterProbe);
    },
  });
  const { check: command } = dropInapplicableChecks(service, plan);
  if (command !== undefined) await runUserCheck(service, command);
  // Record the leaks before the verdict is computed, so that a failure message can name a leak as its cause.
  if (left.length > 0) place.scene.residue = describeLeaks(left);
  judgeTrial(service, baseline);
  if (place.scene.isOver || outcome !== "well") return;
  const lasting = await confirmLeaks(service, baseline, left);
  place.scene.residue = lasting.length > 0 ? describeLeaks(lasting) : undefined;
  if (lasting.some(isKeyLeak)) service.doubt("key without a TTL");
}

/** Keeps only the suspected leaks that are still present and unused after a further wait. */
async function confirmLeaks(service: Service, baseline: Baseline, left: readonly Leak[]): Promise<Leak[]> {
  if (left.length === 0) return [];
  await service.clock.sleep(LEAK_RECHECK_DELAY_MS);
  const later = findLeaks(baseline.inventory, takeInventory(service.place.scene));
  return later.filter(({ identity }) => left.some((one) => one.identity === identity));
}

/**
 * Runs a cron job once, to measure it before faults are injected. The result lists no events or jobs, because all cron
 * runs are checked together later.
 */
async function runCronBaseline(service: Service, ticks: CronWorkload): Promise<Baseline> {
  await ticks.playBaseline();
  if (service.activity.workedNs() === 0 && !service.hasHadFaults) {
    const [first] = listMarks(service.recorder.events, "tick");
    const now = service.ticker!.formatTime(service.recorder.now());
    throw usageError(
      service,
      `The cron job was due at ${first!.detail.name}, but no effect was seen by ${now}. Check --due and your --effect option.`,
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

/** Runs jobs without faults, to measure the program's speed and learn which jobs its producer adds. */
async function runBaseline(
  service: Service,
  stored: QueueInspector,
  findUntaken: () => Promise<string | undefined>,
): Promise<Baseline> {
  const { plan, clock, recorder, load } = service;
  const startNs = recorder.now();
  const readUnits = () => readJobs(plan, recorder.events).units;
  /** Lists the times at which jobs finished, or were accepted if their side effects are not observed. */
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
    if (createsOwnJobs(service)) return times.length > plan.workers;
    if (load.pending() > 0 || readUnits().some(lacksEffect)) return false;
    if (plan.work.from !== "command") return true;
    // The size of the producer's batch is unknown, so it counts as done when no job has finished for a while.
    return times.length > 0 && recorder.now() - times.at(-1)! > msToNs(1_000 + 2 * measurePaceMs());
  }

  await load.add(plan.workers);
  await waitUntil(clock, isDone, NO_PROGRESS_TIMEOUT_MS);
  await service.effects.caughtUp();
  const advice = createsOwnJobs(service) ? " If it is a scheduled job, say when it runs with --due." : "";
  if (listWorkTimes().length === 0)
    throw usageError(
      service,
      `Without any fault, ${plan.effects ? "no job had an effect" : "no work was accepted"}.${adviseOnJobName(plan)}${advice}`,
    );
  const acceptedMs = clock.nowMs();
  const untaken = await findUntaken();
  if (untaken) throw usageError(service, untaken);
  service.paceMs = Math.max(measurePaceMs(), clock.nowMs() - acceptedMs);
  const names = learnJobNames(plan, recorder.events);
  const [later] = createsOwnJobs(service) ? [] : await stored.noteAllDone();
  if (later !== undefined) {
    service.doubt("waiting jobs");
    service.place.scene.remarks.warnings.later = warning(
      "app: waiting jobs",
      `Even without faults, jobs remained in ${later}, and the run does not wait for them. If they are retries, they may repeat an effect: shorten their delay for the test.`,
    );
  }
  return { events: recorder.events.length, units: readUnits(), names, inventory: takeInventory(service.place.scene) };
}

/** Runs the user's `--check` after clients have had time to reconnect, because they may buffer writes until then. */
async function runUserCheck(service: Service, command: string): Promise<void> {
  const { plan, clock, recorder } = service;
  const { healedNs } = listMarks(recorder.events, "healing")[0]!.detail;
  const waitMs = service.hasHadFaults ? (plan.recoverWithinMs ?? RECONNECT_MS) : 0;
  await clock.sleep(Math.max(0, nsToMs(healedNs) + waitMs - clock.nowMs()));
  await service.check(command);
}

function usageError({ sim, recorder }: Service, why: string, code = "NO_EFFECT"): UsageError {
  const lines = sim.output.slice(-12).map(({ process, text }) => `${process} | ${text}`);
  const answers = listAnswers(recorder.events).map(({ detail }) => detail);
  const output = lines.length === 0 && answers.length > 0 ? "" : quotedLines(lines);
  return new UsageError(`${why}${output}${quotedAnswers(answers)}`, { code });
}
