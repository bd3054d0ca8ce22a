// Puts a harm of a schedule into words. The first line says what broke, and later lines are its evidence.
import { count, duration } from "../../core/words.ts";
import { realEffects } from "../judge/guarantee.ts";
import type { JudgedHarm } from "../judge/judge.ts";
import type { AppRecord } from "../judge/record.ts";
import { unitsOfProbe } from "../judge/recovery.ts";
import { describeAnswer } from "../program/http.ts";
import { listAnswers, listWorkerEvents } from "../record/events.ts";
import type { SeenIncident } from "../record/incidents.ts";
import { describeSharedKey } from "../result/diagnosis.ts";
import type { Service } from "./service.ts";

type Harm = JudgedHarm<SeenIncident>;

const ONLY_THE_LINE =
  "If the program writes first and prints afterwards, the job may be done, and only the line is lost. --effect-sql and --effect-http see effects where they arrive.";
const SHOWN = 4;

const OF_NEW_WORKERS: Partial<Record<Harm["kind"], string>> = {
  "stuck process": "New workers went on, so the processes were stuck.",
  "stuck data": "New workers did not go on either.",
  "keeps losing": "New workers lost jobs too.",
};

export function describeHarm(service: Service, record: AppRecord, harm: Harm): string {
  const [incident] = harm.incidents ?? [];
  if (incident) return [`${incident.text.replace(/^the /, "The ")}.`, ...incident.lines].join("\n");
  if (harm.kind === "lost") return describeLoss(service, record, harm).join("\n");
  if (harm.kind === "twice") return describeRepeat(service, record, harm).join("\n");
  return describeRecovery(service, record, harm).join("\n");
}

const nameJob = ({ units: [unit] }: Harm): string => (unit?.name === undefined ? "A job" : `Job ${unit.name}`);

/** The other jobs with the same harm, and why the guarantee does not excuse it. */
function describeRest({ guarantee }: AppRecord, { kind, units, trial }: Harm): string {
  const others = units.length > 1 ? ` The same goes for ${count(units.length - 1, "other job")}.` : "";
  if (guarantee !== (kind === "lost" ? "at-most-once" : "at-least-once")) return others;
  const advice = trial.graceful ? ", and every deployment sends SIGTERM: finish the jobs in hand before you exit" : "";
  return `${others} The guarantee excuses this only after a fault${advice}.`;
}

function describeLoss({ plan, recorder, nameWorker }: Service, record: AppRecord, harm: Harm): string[] {
  const lost = `${nameJob(harm)} was accepted, and had no effect.${describeRest(record, harm)}`;
  const ignored = listWorkerEvents(recorder.events, "shared-key").find(
    ({ detail }) => detail.job === harm.units[0]!.name,
  );
  if (ignored) return [lost, describeSharedKey(ignored, nameWorker(ignored.worker))];
  const keys = harm.trial.healing?.attempts[0]?.waiting ?? [];
  if (keys.length > 0) return [`${lost} Work still waits in ${keys.join(", ")}.`];
  const seesLines = plan.effects?.in === "output" || plan.effects?.in === "file";
  return seesLines && harm.trial.startNs !== undefined ? [lost, ONLY_THE_LINE] : [lost];
}

function describeRepeat({ nameWorker }: Service, record: AppRecord, harm: Harm): string[] {
  const effects = realEffects(harm.units[0]!);
  const times = effects.length === 2 ? "twice" : `${effects.length} times`;
  return [
    `${nameJob(harm)} was done ${times}.${describeRest(record, harm)}`,
    ...effects.slice(0, SHOWN).map(({ worker, atNs, text }) => `${nameWorker(worker)} at ${duration(atNs)}: ${text}`),
  ];
}

function describeRecovery({ recorder, nameWorker }: Service, { ledger }: AppRecord, harm: Harm): string[] {
  const { kind, units, trial } = harm;
  const { healedNs, boundMs, attempts } = trial.healing!;
  const { probe, waiting } = attempts[0]!;
  if (kind === "slow") {
    const resumed = duration(probe!.resumedNs! - healedNs);
    return [`Work resumed only ${resumed} after the faults were healed. The bound is ${duration(boundMs * 1e6)}.`];
  }
  function sayWhatFailed(): string {
    if (probe && units.length > 0)
      return `${units.length} of ${count(unitsOfProbe(probe, ledger).length, "fresh job")} were refused or not done`;
    if (probe?.resumedNs === undefined) return "no new work was done";
    if (waiting.length > 0) return `work still waited in ${waiting.join(", ")}`;
    return `${probe.silentWorkers.map(nameWorker).join(" and ")} did not work again`;
  }
  const endNs = probe?.endNs ?? recorder.now();
  const refusals = listAnswers(recorder.events).filter(
    ({ phase, atNs }) => phase === "fail" && probe && atNs > probe.offeredNs && atNs <= endNs,
  );
  return [
    `${duration(endNs - healedNs)} after the faults were healed, ${sayWhatFailed()}.`,
    ...refusals.slice(0, SHOWN).map(({ worker, detail }) => `${nameWorker(worker)}: ${describeAnswer(detail)}`),
    OF_NEW_WORKERS[kind] ?? [],
  ].flat();
}
