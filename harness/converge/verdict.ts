import type { Status } from "../results/common-schema.ts";
import type { ConvergeResult } from "../results/converge-schema.ts";
import { sum } from "../statistics/sums.ts";
import type { ConvergeRun, CrdtRun } from "./crdt-run.ts";
import { ORACLES } from "./oracles/registry.ts";
import type { DecidedPlan } from "./plan.ts";

/** The verdict on a whole run, and why. */
export function judgeOutcome(
  runs: readonly CrdtRun[],
  { mode, crdts, shard }: Pick<DecidedPlan, "mode" | "crdts"> & Partial<Pick<DecidedPlan, "shard">>,
): { status: Status; statusReason: string } {
  const interrupted = runs.some((run) => run.interrupted) || runs.length < crdts.length;
  if (mode === "zoo") return judgeZoo(runs, interrupted);
  const failed = runs.filter(({ crdt }) => crdt.failures.length > 0);
  if (failed.length > 0) {
    const each = failed.map(({ crdt }) => `${crdt.name}: ${Object.keys(crdt.failed).join(", ")}`);
    const rest = interrupted ? " It was interrupted." : `${endedEarly(runs)}${fewerThanAsked(runs)}`;
    return { status: "failed", statusReason: `${each.join("; ")}.${rest}` };
  }
  if (interrupted) {
    const ran = sum(runs, ({ crdt }) => crdt.schedules);
    const reason = `Interrupted after ${ran} schedules, none of which failed.${endedEarly(runs)}${fewerThanAsked(runs)}`;
    return { status: "interrupted", statusReason: reason };
  }
  const idle = runs.filter(({ crdt }) => crdt.schedules === 0 || crdt.events === 0).map(({ crdt }) => crdt.name);
  if (idle.length > 0) {
    return {
      status: "unknown",
      statusReason: `No step of ${idle.join(", ")} ran: give it more time, schedules or operations.`,
    };
  }
  const starved = runs.find(({ wasStarved }) => wasStarved)?.crdt;
  if (starved) {
    const ran = `Only ${count(starved.schedules)} schedules of ${starved.name} ran, and none failed.`;
    return { status: "unknown", statusReason: `The machine was too busy. ${ran} Set their number with --schedules.` };
  }
  const refusing = runs.find(({ crdt }) => (crdt.alwaysRefused ?? []).length > 0)?.crdt;
  if (refusing) {
    const kinds = refusing.alwaysRefused!.map((kind) => `"${kind}"`).join(", ");
    return {
      status: "unknown",
      statusReason: `${refusing.name} refused every operation of the kind ${kinds}. So nothing is known of them. Leave them out of its fields, or let apply() accept them. Nothing else failed.`,
    };
  }
  const early = endedEarly(runs);
  if (early !== "") return { status: "unknown", statusReason: `${early.trim()} Nothing failed until then.` };
  const part = shard === undefined || shard.count === 1 ? "" : ` This was part ${shard.index + 1} of ${shard.count}.`;
  return {
    status: "passed",
    statusReason: `All checks passed, after every step and at the end.${part}${untested(runs)}${fewerThanAsked(runs)}${tooFew(runs)}`,
  };
}

/** What a type declares not to survive. */
const untested = (runs: readonly Pick<CrdtRun, "crdt">[]): string =>
  runs
    .filter(({ crdt }) => (crdt.untested ?? []).length > 0)
    .map(
      ({ crdt: { name, untested: declared } }) => ` Not tested, because ${name} declares it: ${declared!.join(", ")}.`,
    )
    .join("");

/** For unfinished searches: how much of the space was searched. */
function endedEarly(runs: readonly Pick<CrdtRun, "crdt">[]): string {
  return runs
    .flatMap(({ crdt: { name, exhaustive } }) => {
      if (exhaustive === undefined || exhaustive.exhausted) return [];
      const { depth, schedules, estimatedSchedules: all } = exhaustive;
      const of = all === undefined ? "" : ` of about ${count(all)} (${percent(schedules / all)})`;
      return [
        ` The search of ${name} to depth ${depth} did not come to its end: ${count(schedules)} schedules${of} ran, and the others are not covered.`,
      ];
    })
    .join("");
}

/** A sentence for each type that ran fewer schedules than the user asked for. */
function fewerThanAsked(runs: readonly Pick<CrdtRun, "crdt">[]): string {
  return runs
    .flatMap(({ crdt: { name, schedules, schedulesAsked } }) =>
      schedulesAsked === undefined || schedules >= schedulesAsked
        ? []
        : [` Of the ${count(schedulesAsked)} schedules of ${name} that were asked for, ${count(schedules)} ran.`],
    )
    .join("");
}

/** With fewer schedules than this, mistakes that need some luck to show are often missed. */
const ENOUGH_SCHEDULES = 1_000;

/** A sentence for each type that was too slow for enough schedules. A single schedule is taken for a run with --index. */
function tooFew(runs: readonly Pick<CrdtRun, "crdt">[]): string {
  return runs
    .filter(({ crdt }) => crdt.schedulesAsked === undefined && crdt.exhaustive === undefined)
    .filter(({ crdt }) => crdt.schedules > 1 && crdt.schedules < ENOUGH_SCHEDULES)
    .map(
      ({ crdt: { name, schedules } }) =>
        ` There was only time for ${count(schedules)} schedules of ${name}, so mistakes may be missed. Give it more --time.`,
    )
    .join("");
}

const count = (number: number): string =>
  number < 1e9 ? Math.round(number).toLocaleString("en") : number.toExponential(1);

/** An unfinished search never shows 100 %, and one that has started never shows 0 %. */
function percent(share: number): string {
  if (share < 0.001) return "less than 0.1 %";
  return `${Math.min(99.9, share * 100).toFixed(1)} %`;
}

function judgeZoo(runs: readonly CrdtRun[], interrupted: boolean): { status: Status; statusReason: string } {
  const alive = runs.filter(({ crdt }) => crdt.mutant?.killed !== true).map(({ crdt }) => crdt.name);
  const killed = `${runs.length - alive.length} of ${runs.length} mutants killed`;
  if (interrupted) return { status: "interrupted", statusReason: `Interrupted: ${killed}.` };
  if (alive.length === 0) return { status: "passed", statusReason: `${killed}.` };
  return { status: "failed", statusReason: `${killed}; still alive: ${alive.join(", ")}.` };
}

type Findings = ConvergeResult["findings"];

/** One violation for each oracle that failed. For a broken type of the zoo, it is a violation if no oracle found the mistake. */
export function findingsOf({ mode, crdts }: Pick<ConvergeRun, "mode" | "crdts">): Findings {
  return mode === "zoo" ? crdts.flatMap(survivorOf) : crdts.flatMap(brokenOf);
}

function survivorOf({ name, mutant, schedules }: ConvergeRun["crdts"][number]): Findings {
  if (mutant?.killed === true) return [];
  const message = `${name} is broken (${mutant?.wrongThought ?? "on purpose"}) and was not found out in ${schedules} schedules.`;
  return [{ check: "zoo", class: "broken on purpose, and not found out", arm: name, count: 1, evidence: [], message }];
}

function brokenOf({ name, failed, failures }: ConvergeRun["crdts"][number]): Findings {
  return Object.entries(failed).map(([oracle, count]) => {
    const first = failures.find((failure) => failure.oracle === oracle);
    const shown = first ? ` Expected ${first.expected}; it shows ${first.actual}.` : "";
    return {
      check: oracle,
      class: ORACLES.find((known) => known.name === oracle)?.title ?? "an oracle of its own objects",
      arm: name,
      count,
      evidence: [],
      message: `${oracle} in ${count.toLocaleString("en")} schedule${count === 1 ? "" : "s"} of ${name}.${shown}`,
    };
  });
}
