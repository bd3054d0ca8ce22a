// Sends the requests of one test case to the service, and records the responses and resulting data. The code in
// `judge/` checks them.
import { type Answer, isAccepted, isServerError, type Outcome } from "../service/data/outcome.ts";
import type { ScenarioExecutor } from "../service/scenario/player.ts";
import type { JobDelivery, TestRunSettings, TimedAction } from "../service/scenario/testbed.ts";
import {
  isRedelivered,
  JOB_PAIR_SCENARIO,
  overlapsJobs,
  type ScenarioTrial,
  testsClientRetry,
} from "../service/scenario/trial.ts";

const CLIENT_RETRY_DELAYS_MS = [1_000, 10_000];

export async function playTrial(
  player: ScenarioExecutor,
  trial: ScenarioTrial,
  hints: TestRunSettings,
): Promise<Outcome> {
  const { testbed, stubs } = player;
  const { mode, actions } = trial;
  stubs.begin(trial);
  if (testbed.jobs) testbed.jobs.runsProducer = trial.scenario === JOB_PAIR_SCENARIO;
  if (mode === "idle") return await observeIdleService(player);
  if (mode === "profiling") return await measureActionAlone(player, actions[0]!);
  const contenders = actions.map(
    (action): TimedAction => ({
      answerMs: 0,
      backgroundMs: 0,
      ...hints.timings[action],
      start: () => player.act(action),
    }),
  );
  const backgroundMs = Math.max(0, ...contenders.map((contender) => contender.backgroundMs));
  if (isRedelivered(trial) || mode === "overtaken") return await runJobDeliveryTest(player, trial, contenders[0]!);
  if (mode === "paused-alone") {
    const answer = await testbed.jobs!.deliverSlowly(contenders[0]!);
    await stubs.callBackAfter(() => testbed.waitBeforeReading(backgroundMs));
    return await player.readOutcome([answer]);
  }
  if (mode === "claimed-together") {
    let wasClaimContested = false;
    await testbed.withFaults(async () => {
      wasClaimContested = await testbed.raceForClaim!(contenders[0]!.job!);
    });
    await stubs.callBackAfter(() => testbed.waitBeforeReading(backgroundMs));
    return { ...(await player.readOutcome([await contenders[0]!.start()])), wasClaimContested };
  }
  if (overlapsJobs(trial)) {
    const { answers, overlap } = await testbed.overlapJobs!(contenders[0]!, contenders[1]!, mode);
    await stubs.callBackAfter(() => testbed.awaitRecovery(0));
    return { ...(await player.readOutcome(answers)), overlap };
  }
  let answers: Answer[] = [];
  if (testsClientRetry(trial))
    await testbed.withFaults(async () => {
      answers = await sendWithRetries(player, actions[0]!);
      await stubs.callBackAfter(() => testbed.awaitRecovery(backgroundMs));
    });
  else {
    answers = await runActions(player, trial, contenders);
    await stubs.callBackAfter(() =>
      mode === "serial-after-recovery" ? testbed.awaitRecovery(backgroundMs) : testbed.waitBeforeReading(backgroundMs),
    );
  }
  const outcome = await player.readOutcome(answers);
  return { ...outcome, hasStubFault: stubs.hasFault, probe: await sendFollowUpRequest(player, hints) };
}

async function runActions(
  { testbed, stubs }: ScenarioExecutor,
  { mode }: ScenarioTrial,
  contenders: TimedAction[],
): Promise<Answer[]> {
  if (mode === "together") return await Promise.all(contenders.map(({ start }) => start()));
  if (mode === "interleaved") return await testbed.interleave(contenders[0]!, contenders[1]!);
  const answers: Answer[] = [];
  const serial = mode === "twice" ? [...contenders, ...contenders] : contenders;
  for (const action of serial) {
    // To keep the run sequential, hold back a request's background job until the request has finished.
    answers.push(await (action.job && mode !== "back-to-back" ? testbed.jobs!.deliver(action) : action.start()));
    if (answers.length < serial.length && mode !== "back-to-back")
      await stubs.callBackAfter(() => testbed.waitForBackgroundWork(action.backgroundMs));
  }
  return answers;
}

async function runJobDeliveryTest(
  player: ScenarioExecutor,
  { mode }: ScenarioTrial,
  action: TimedAction,
): Promise<Outcome> {
  const { testbed, stubs } = player;
  const jobs = action.job && testbed.jobs;
  // Just send the request if it enqueues no job. That happens when a stored failure is replayed after the user's code
  // has changed.
  if (!jobs) return await player.readOutcome([await action.start()]);
  const { answer, ...ofRedelivery } =
    mode === "overtaken" ? { answer: await jobs.overtake(action) } : await jobs.redeliver(action, mode);
  await stubs.callBackAfter(() =>
    mode === "overtaken" ? testbed.awaitRecovery(action.backgroundMs) : testbed.waitBeforeReading(action.backgroundMs),
  );
  return { ...(await player.readOutcome([answer])), ...ofRedelivery };
}

async function sendWithRetries(player: ScenarioExecutor, action: string): Promise<Answer[]> {
  const { testbed, stubs } = player;
  const tries = [await player.act(action)];
  for (const pauseMs of CLIENT_RETRY_DELAYS_MS) {
    const last = tries.at(-1)!;
    if (!(isServerError(last) || last.isBusy) || !(testbed.faultWasInjected || stubs.hasFault)) break;
    await testbed.backOff(pauseMs);
    tries.push(await player.act(action));
  }
  return tries;
}

/**
 * Sends the request once more after a fault, to check that it still works. This detects a leaked lock, which comparing
 * tables would not reveal.
 */
async function sendFollowUpRequest(
  player: ScenarioExecutor,
  { probe: action, waitsForLockExpiry }: TestRunSettings,
): Promise<Outcome["probe"]> {
  if (action === undefined) return undefined;
  let last = { answer: await player.act(action), waitedMs: 0 };
  if (!waitsForLockExpiry || isAccepted(last.answer)) return last;
  for await (const waitedMs of player.testbed.waitForLockExpiry()) {
    last = { answer: await player.act(action), waitedMs };
    if (isAccepted(last.answer)) break;
  }
  return last;
}

async function measureActionAlone(player: ScenarioExecutor, action: string): Promise<Outcome> {
  const { testbed, stubs } = player;
  const sentMs = testbed.nowMs();
  const start = () => player.act(action);
  const runAlone = async () => {
    const seen = { answer: await start(), answeredMs: testbed.nowMs(), job: undefined };
    await testbed.observe("background");
    return seen;
  };
  let seen!: Awaited<ReturnType<JobDelivery["discover"]>>;
  await testbed.withFaults(async () => {
    seen = await (testbed.jobs?.discover(start) ?? runAlone());
  });
  const { answer, answeredMs, job } = seen;
  const outcome = await player.readOutcome([answer]);
  return { ...outcome, profiling: { sentMs, answeredMs, hasCallback: stubs.hasCallback, ...(job && { job }) } };
}

async function observeIdleService(player: ScenarioExecutor): Promise<Outcome> {
  const { testbed, refusals } = player;
  const atStart = await player.readEffects();
  await testbed.withFaults(() => testbed.observe("idle"));
  const [halfMs, atHalf] = [testbed.nowMs(), await player.readEffects()];
  await testbed.withFaults(() => testbed.observe("idle"));
  const idle = { atStart, atHalf, halfMs, refusals, catalog: await testbed.readCatalog() };
  return { ...(await player.readOutcome([])), idle };
}
