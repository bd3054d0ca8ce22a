// Gives a schedule to the judge of `harness app`, and the judge's properties to the search.
import { duration } from "../../core/words.ts";
import { nameHarmKind } from "../../results/tested.ts";
import { judgeApp } from "../judge/judge.ts";
import type { Harm, Trial } from "../judge/record.ts";
import type { AppPlan } from "../plan.ts";
import { listMarks } from "../record/events.ts";
import { readIncidents, type SeenIncident } from "../record/incidents.ts";
import { readLedger } from "../record/ledger.ts";
import { readHealing } from "../record/read-record.ts";
import type { WatchedRound } from "../record/read-round.ts";
import { findAssumptions, type GuessedRecord } from "../result/assumptions.ts";
import { describeHarm } from "./messages.ts";
import type { Service } from "./service.ts";
import type { Baseline } from "./testbed.ts";

type VirtualRecord = GuessedRecord<SeenIncident>;

const BASELINE: Trial = { id: 0, round: 1, fault: null, isComplete: true, stalls: [] };

/** A search lists its findings in this order. A crash or a failed check is graver than a repeat. */
const RANKS: Record<Harm["kind"], number> = {
  "stuck process": 0,
  "stuck data": 0,
  stuck: 0,
  lost: 1,
  "keeps losing": 2,
  incident: 3,
  twice: 4,
  slow: 5,
};

/** Judges the work before the first fault. */
export function concludeBaseline(service: Service, baseline: Baseline): "over" | "goes on" {
  // The check runs only at the end of the trial.
  const readRecord = (plan: AppPlan) => makeRecord(service, { ...plan, check: undefined }, baseline, undefined);
  const { isWrongWhenCalm, harms } = judgeApp(readRecord(service.plan));
  if (!isWrongWhenCalm) return "goes on";
  report(service, readRecord);
  // Known findings alone do not end it.
  return service.place.scene.isOver || harms.every(({ excuse }) => excuse) ? "over" : "goes on";
}

export function concludeTrial(service: Service, baseline: Baseline): void {
  const { exits, traffic } = service.place.scene;
  const { struck, struckAtMs } = traffic;
  const { events } = service.recorder;
  // A worker that outlasts its grace period is killed. One that the run ends to try new workers does not count.
  const endMs = (listMarks(events, "attempt")[0]?.atNs ?? 0) / 1e6;
  const wasKilled = exits.some(({ signal, atMs }) => signal === "SIGKILL" && atMs <= endMs);
  const trial: Trial = {
    ...BASELINE,
    id: 1,
    healing: readHealing(service.plan, events),
    ...(struck.length > 0 && {
      fault: struck.map(({ name }) => name).join(", "),
      startNs: struckAtMs[0]! * 1e6,
      graceful: !wasKilled && struck.every(({ name }) => name === "worker-terminate"),
    }),
  };
  report(service, (plan) => makeRecord(service, plan, baseline, trial));
}

function makeRecord(service: Service, plan: AppPlan, baseline: Baseline, trial: Trial | undefined): VirtualRecord {
  const { events } = service.recorder;
  // If the silent workers have done well alone, the jobs that showed this are not judged. Ending the others was no fault of the schedule.
  const retired = trial?.healing?.attempts.length === 1 ? listMarks(events, "retired")[0] : undefined;
  const ofTrial = events.slice(baseline.events, retired && events.indexOf(retired));
  const before = readLedger(plan, events.slice(0, baseline.events));
  const id = trial?.fault ? trial.id : BASELINE.id;
  const during = readLedger(plan, ofTrial, { names: baseline.names, earlier: before.units, trial: id });
  return {
    guarantee: plan.effects && (plan.guarantee ?? "exactly-once"),
    hasOwnBound: plan.recoverWithinMs !== undefined,
    ledger: [...before.units, ...during.units],
    trials: trial ? [BASELINE, trial] : [BASELINE],
    ...readIncidents(plan, [watchRound(service)], () => (trial ?? BASELINE).id),
    guesses: [before.guess, during.guess].filter((guess) => guess !== undefined),
    eventsOf: () => events,
  };
}

function watchRound({ recorder, nameWorker, place }: Service): WatchedRound {
  const { struck, struckAtMs } = place.scene.traffic;
  return {
    events: recorder.events,
    holds: [],
    nameWorker,
    wasInterrupted: (worker, fromNs, toNs) =>
      struck.some(({ name, at, ms = 0 }, index) => {
        const startMs = struckAtMs[index]!;
        const isOfWorker = (name === "worker-stop" || name === "worker-kill") && at.process === nameWorker(worker);
        return isOfWorker && startMs * 1e6 <= toNs && (startMs + ms) * 1e6 >= fromNs;
      }),
  };
}

function report(service: Service, readRecord: (plan: AppPlan) => VirtualRecord): void {
  const { plan, recorder, place } = service;
  const { scene } = place;
  const record = readRecord(plan);
  const { properties, harms } = judgeApp(record);
  const wasStruck = scene.traffic.struck.length > 0;
  const doubt = properties.find((one) => one.state === "not tested")?.message;
  const violations = harms.filter(({ excuse }) => !excuse);
  scene.remarks.assumptions.push(...findAssumptions(plan, record, readRecord));
  for (const { property, trial } of harms.filter(({ excuse }) => excuse === "long timeout")) {
    const kept = listMarks(recorder.events, "hour-passed")[0]?.detail.kept.join(", ");
    const waitedNs = listMarks(recorder.events, "attempt")[0]!.atNs - trial.healing!.healedNs;
    const message = `A job waits for longer than ${duration(waitedNs)}, in ${kept}. It was done when the run let an hour pass in Redis.`;
    scene.remarks.limits.push({ property, message });
  }
  for (const harm of violations) {
    if (scene.isOver) break;
    const { property, kind } = harm;
    if (property === "recovery" && !wasStruck)
      scene.giveUp(
        doubt ??
          "Even without a fault, fresh work was refused or not done. Look for a rate limit, and give the jobs new names each time that they are added.",
      );
    else {
      const message = describeHarm(service, record, harm);
      scene.violateUnlessKnown({ property, kind: nameHarmKind(kind), message, atMs: service.sim.nowMs, rank: RANKS[kind] });
    }
  }
  // What a known harm leaves open in its schedule, the other schedules test.
  if (doubt && !(wasStruck && violations.length > 0)) scene.giveUp(doubt);
  for (const { name, state } of properties)
    if (state === "held" && (wasStruck || name !== "recovery")) scene.checked.add(name);
}
