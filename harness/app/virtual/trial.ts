// One schedule of `harness app --virtual`: the baseline, and then the common trial with the faults of the search.
import type { Sim } from "../../contracts/simulation.ts";
import { UsageError } from "../../core/errors.ts";
import { duration } from "../../core/words.ts";
import type { AppPlace } from "../../simulation/scene/app-driver.ts";
import { learnJobNames } from "../infer/job-names.ts";
import type { StoredWork } from "../infer/stored-work.ts";
import { isUndone } from "../judge/guarantee.ts";
import { type AppPlan, jobsOf, servesHttp } from "../plan.ts";
import { quotedAnswers } from "../program/http.ts";
import { quotedLines } from "../program/shell.ts";
import { listAnswers, listMarks } from "../record/events.ts";
import { readLedger } from "../record/ledger.ts";
import { RECONNECT_MS } from "../trial/recovery-bound.ts";
import { isEndless, msToNs, nsToMs, type Testbed, waitUntil } from "../trial/testbed.ts";
import { playTrial } from "../trial/trial.ts";
import { Service } from "./service.ts";
import { type Baseline, makeTestbed, openStoredWork, PATIENCE_MS } from "./testbed.ts";
import { concludeBaseline, concludeTrial } from "./verdict.ts";

const START_WITHIN_MS = 30_000;
/** Faults may be injected, and last, for this long. */
const WINDOW_MS = 60_000;
/** Work comes this often while a fault lasts. */
const OFFER_EVERY_MS = 10_000;

/** A counterexample names its commands by their count. So a change of the work or the times before the healing can invalidate stored ones. */
export async function runVirtualTrial(sim: Sim, plan: AppPlan, place: AppPlace): Promise<void> {
  const service = new Service(sim, plan, place);
  const stored = openStoredWork(service);
  await service.start();
  await awaitStart(service);
  const baseline = await playBaseline(service, stored);
  if (concludeBaseline(service, baseline) === "over") return;
  service.isInBaseline = false;
  const bed = makeTestbed(service, stored, baseline);
  await playTrial(bed, {
    usualMs: 2 * service.paceMs,
    async inject() {
      await sim.run(() => workUnderFaults(service, bed));
      await sim.settle();
    },
  });
  if (plan.check !== undefined) await check(service, plan.check);
  concludeTrial(service, baseline);
}

async function awaitStart(service: Service): Promise<void> {
  const { plan, clock, workers } = service;
  const limitMs = plan.startWithinMs ?? START_WITHIN_MS;
  const listens = () => workers.some(({ ports }) => ports.size > 0);
  const hasSettled = () => workers.every(({ ports, hasReachedRedis }) => ports.size > 0 || hasReachedRedis);
  await waitUntil(clock, () => hasSettled() && (listens() || !servesHttp(plan)), limitMs);
  if (plan.http && !listens())
    throw refuse(service, `No process listened within ${duration(msToNs(limitMs))}. Try --start-within.`);
  await clock.sleep(500);
}

/** Work without faults. It shows how fast the program works, and what its producer adds. */
async function playBaseline(service: Service, stored: StoredWork): Promise<Baseline> {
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
    if (isEndless(service)) return times.length > plan.workers;
    if (load.pending() > 0 || readUnits().some(isUndone)) return false;
    if (plan.work.from !== "command") return true;
    // Nobody knows how many jobs a batch has.
    return times.length > 0 && recorder.now() - times.at(-1)! > msToNs(1_000 + 2 * measurePaceMs());
  }

  await load.add(plan.workers);
  await waitUntil(clock, isDone, PATIENCE_MS);
  await service.effects.caughtUp();
  if (listWorkTimes().length === 0)
    throw refuse(service, `Without any fault, ${plan.effects ? "no job had an effect" : "no work was accepted"}.`);
  service.paceMs = measurePaceMs();
  const names = learnJobNames(plan, recorder.events);
  if (!isEndless(service)) await stored.noteAllDone();
  return { events: recorder.events.length, units: readUnits(), names };
}

/** The search injects its faults at the commands that this work causes. */
async function workUnderFaults(service: Service, { ledger }: Testbed): Promise<void> {
  const { plan, clock, load } = service;
  const { struck, struckAtMs } = service.place.scene.traffic;
  const startMs = clock.nowMs();
  const isFaultOn = () =>
    struck.some(({ name, ms = 0 }, index) => name !== "worker-clock" && struckAtMs[index]! + ms > clock.nowMs());
  await load.add(jobsOf(plan.work));
  await clock.sleep(isEndless(service) ? 2 * service.paceMs + 1_000 : 100);
  let offeredMs = clock.nowMs();
  async function isOver(): Promise<boolean> {
    if (!isFaultOn()) return load.pending() === 0 && !ledger().some(isUndone);
    if (clock.nowMs() - offeredMs < OFFER_EVERY_MS || plan.work.from === "command") return false;
    offeredMs = clock.nowMs();
    await load.add(plan.workers);
    return false;
  }
  await waitUntil(clock, isOver, startMs + WINDOW_MS - clock.nowMs());
}

/** A client may hold back its writes until it has connected again, so the check waits for that. */
async function check(service: Service, command: string): Promise<void> {
  const { plan, clock, recorder } = service;
  const { healedNs } = listMarks(recorder.events, "healing")[0]!.detail;
  const waitMs = service.hasHadFaults ? (plan.recoverWithinMs ?? RECONNECT_MS) : 0;
  await clock.sleep(Math.max(0, nsToMs(healedNs) + waitMs - clock.nowMs()));
  await service.check(command);
}

function refuse({ sim, recorder }: Service, why: string): UsageError {
  const lines = sim.output.slice(-12).map(({ process, text }) => `${process} | ${text}`);
  const answers = listAnswers(recorder.events).map(({ detail }) => detail);
  const output = lines.length === 0 && answers.length > 0 ? "" : quotedLines(lines);
  return new UsageError(`${why}${output}${quotedAnswers(answers)}`, { code: "NO_EFFECT" });
}
