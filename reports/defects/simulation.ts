// The defects of simulations, scenarios and `harness app --virtual`.

import { ATOMIC, CLAIMED_ONCE, IDEMPOTENT, MISSED_TICKS, SERIALIZABLE } from "../../harness/contracts/app-scenario.ts";
import { NO_BUSY_LOOP, writeFault } from "../../harness/contracts/command-fault.ts";
import { SEARCH_FAULTS } from "../../harness/contracts/search-faults.ts";
import { titleJobHarm } from "../../harness/jobs/findings.ts";
import type { SimulationCounterexample, SimulationResult } from "../../harness/results/simulation-schema.ts";
import { identifyCounterexample } from "../../harness/results/tested.ts";
import { formatStackFrame, isUserCode } from "../evidence/source.ts";
import { formatNumber } from "../format.ts";
import type { Defect, DefectStep } from "./defect.ts";
import { describeTimelineSteps } from "./timeline-steps.ts";

/** @param folder the result's subfolder, if it is part of a larger run */
export function listSimulationDefects(result: SimulationResult, folder = ""): Defect[] {
  const { simulations, counterexample, further = [] } = result;
  if (simulations) return simulations.flatMap((member) => listSimulationDefects(member, member.folder));
  const all = counterexample ? [{ ...counterexample, folder: "" }, ...further] : [];
  // A delay only orders commands, so it is milder than any other fault.
  const countFaults = ({ schedule }: SimulationCounterexample): number =>
    schedule.faults.filter(({ name }) => !name.startsWith("delay-")).length;
  return all
    .sort((a, b) => countFaults(a) - countFaults(b))
    .map((one) => ({
      ...describeCounterexample(one, result),
      test: one.test && [folder, one.folder, one.test].filter(Boolean).join("/"),
    }));
}

function describeCounterexample(counterexample: SimulationCounterexample, result: SimulationResult): Defect {
  const { property, message, timeline, sources, fix, replay } = counterexample;
  const steps = markDuplicate(describeTimelineSteps(timeline), counterexample);
  // The message ends with the advice, for programs that read only the message.
  const lines = (fix ? message.replace(fix, "") : message).split("\n").map((line) => line.trimEnd());
  const [, summary = "", rest = ""] = /^(.*?)(?:\.$|\. (?=[A-Z])(.*)|$)/.exec(lines[0]!) ?? [];
  const located = steps.filter(({ place }) => isUserCode(place));
  const faulted = timeline.find(({ kind, fault, place }) => (fault || kind === "fault") && isUserCode(place));
  const named = located.findLast(({ text }) => summary.includes(text.split(" → ")[0]!));
  const thrown = timeline.findLast(({ stack, place }) => stack && isUserCode(place));
  // A job's last step, such as an unlock, says nothing about what the job repeated.
  const last =
    property === IDEMPOTENT || property === CLAIMED_ONCE || counterexample.kind === MISSED_TICKS
      ? undefined
      : located.at(-1);
  const harm = result.isApp && !result.isWarm ? titleHarm(counterexample) : undefined;
  return {
    title: result.isApp ? (harm ?? summary) : `"${property}" is violated`,
    subject: result.simulation,
    place: counterexample.place ?? (thrown ?? faulted ?? named ?? last)?.place,
    sources,
    steps,
    notes: result.isApp
      ? [harm ? lines[0]! : rest, ...lines.slice(1)].filter((line) => line !== "" && !findEffect(steps, line))
      : [],
    output: [...(result.isApp ? [] : lines.filter(Boolean)), ...listStacks(counterexample)],
    trigger: describeTrigger(counterexample, result.isApp),
    fix,
    replay,
    findings: identifyCounterexample(counterexample, result),
    details: describeDiscovery(counterexample, result),
  };
}

/** Finds the printed line or the request that a message's line quotes, such as `worker-1 at 60 s: sent 3`. */
function findEffect(steps: readonly DefectStep[], line: string): DefectStep | undefined {
  const effect = line.slice(line.indexOf(": ") + 2);
  const isEffect = (text: string) => text === `prints "${effect}"` || text.replace(/ [^ /]+(\S*).*/, " $1") === effect;
  return steps.findLast(({ actor, text }) => line.startsWith(`${actor} at `) && isEffect(text));
}

function markDuplicate(steps: DefectStep[], { kind, message }: SimulationCounterexample): DefectStep[] {
  const repeat = kind === "duplicates" && message.split("\n").findLast((line) => findEffect(steps, line));
  return repeat
    ? steps.map((one) => (one === findEffect(steps, repeat) ? { ...one, note: "the duplicate" } : one))
    : steps;
}

/**
 * Titles a lost or repeated job as a real run does. Undefined for any other failure, and for a race with an ordinary
 * event.
 */
function titleHarm({ kind, schedule: { faults } }: SimulationCounterexample): string | undefined {
  if (faults.some(({ meanwhile }) => meanwhile)) return undefined;
  return titleJobHarm(
    kind,
    faults.map(({ name }) => name),
  );
}

function describeTrigger(counterexample: SimulationCounterexample, isApp = false): string | undefined {
  const { steps, timeline, schedule } = counterexample;
  const { faults, trial, startMs } = schedule;
  const property = isApp ? counterexample.property : undefined;
  const areFaultsInSteps =
    timeline.filter(({ kind, fault }) => fault || kind === "fault").length >= steps.length &&
    faults.every(({ times }) => !times);
  function describeSituation(): string | false {
    // The messages of these findings name their situation, such as a redelivery or a provider's error.
    if (property === ATOMIC || property === IDEMPOTENT || counterexample.kind === MISSED_TICKS) return false;
    if (trial?.[1] === "overtaken") return "No fault is needed, only a fast worker.";
    if (isApp && trial?.[1]?.includes("jobs")) return "No fault is needed, only two jobs.";
    // In a race condition, a delay only makes two requests interleave in a certain way.
    if (property === SERIALIZABLE && faults.every(({ name }) => name === "delay-request"))
      return "No fault is needed, only two concurrent requests.";
    return steps.length === 0 && "No fault is needed.";
  }
  const start = startMs !== undefined && `The clocks began at ${new Date(startMs).toISOString()}.`;
  return [describeSituation(), ...(areFaultsInSteps ? [] : steps), start].filter(Boolean).join(" ") || undefined;
}

/** Lists each distinct stack trace once, so that a crash loop does not repeat it. */
function listStacks({ timeline }: SimulationCounterexample): string[] {
  const crashes = new Map(timeline.map((entry) => [JSON.stringify(entry.stack ?? []), entry]));
  return [...crashes.values()].flatMap(({ kind, process, text, stack = [] }) => {
    const title = kind === "violation" ? "The stack of the error:" : `${process} ${text}`;
    return stack.length === 0 ? [] : [title, ...stack.map((frame) => `  ${formatStackFrame(frame)}`)];
  });
}

function describeDiscovery(
  { property, steps, schedule: { faults }, foundAfter, needsExactTiming }: SimulationCounterexample,
  { shards, isWarm, isApp, mode }: SimulationResult,
): string[] {
  const sentences = [
    ...steps,
    !isApp &&
      !faults.some(({ name }) => SEARCH_FAULTS[name].isOnlyInSearch) &&
      faults.some((fault) => writeFault(fault) !== fault.name) &&
      `The schedule as a fault plan: ${faults.map(writeFault).join(", ")}`,
    foundAfter &&
      `Found by schedule ${formatNumber(foundAfter)}${shards ? " of a shard" : ""}, and confirmed ${isWarm ? "by repeating it" : "in a fresh process"}.`,
    needsExactTiming
      ? "This failure needs exact timing, so a replay with --real may miss it."
      : property !== NO_BUSY_LOOP && !isWarm && mode !== "real" && "Add --real to replay it on real servers.",
  ];
  return sentences.filter((sentence) => typeof sentence === "string");
}
