import { hasGrowingBacklog } from "../../harness/results/add-figures.ts";
import { capital } from "../../harness/results/causes.ts";
import { type ArmResult, LONG_JOB, type LockResult, UNKNOWN_CAUSE } from "../../harness/results/lock-schema.ts";
import { enumerate, formatNumber, visible } from "../format.ts";
import { armTitle, isLiteral, lockArms, mainControl } from "./lock.ts";

const causeNames = new Map([
  [LONG_JOB, "a long job"],
  ["redis-pause", "a pause of Redis"],
  ["worker-stop", "a paused worker"],
  ["worker-kill", "a killed worker"],
  ["worker-clock", "the clock of a worker"],
  ["redis-clock", "the clock of Redis"],
  ["latency", "network delay"],
  [UNKNOWN_CAUSE, "no known cause"],
]);

/** A cause of duplicates in words. Rare faults keep their names. */
export const nameCause = (cause: string): string => causeNames.get(cause) ?? visible(cause, 40);

/** The causes that any of these arms has duplicates of, in a fixed order. */
export function listCauses(arms: readonly ArmResult[]): string[] {
  const seen = new Set(arms.flatMap(({ jobs }) => Object.keys(jobs.duplicatesByCause ?? {})));
  const faults = [...seen].filter((cause) => cause !== LONG_JOB && cause !== UNKNOWN_CAUSE).sort();
  return [LONG_JOB, ...faults, UNKNOWN_CAUSE].filter((cause) => seen.has(cause));
}

/** The arms of the first screen. The baseline without the re-check is there if jobs ran twice in it, which shows what the re-check does. */
export const firstArms = (result: LockResult): ArmResult[] =>
  result.arms.filter((arm) => !isLiteral(arm) || arm.jobs.duplicated > 0 || arm === mainControl(result));

/** The name of an arm on the first screen. */
export const nameColumn = (arm: Pick<ArmResult, "name" | "role" | "lock">): string =>
  arm.role === "lock" ? armTitle(arm).name : isLiteral(arm) ? "no re-check" : "no lock";

/** What a reader needs beside the first figures to understand them. */
export function explainFigures(result: LockResult): string[] {
  return [...explainRecheck(result), ...nameHarmlessFaults(result), ...nameBacklog(result)];
}

function explainRecheck(result: LockResult): string[] {
  const [literal, control] = [firstArms(result).find(isLiteral), mainControl(result)];
  if (!literal || !control || literal === control) return [];
  const stopped = listCauses([literal]).filter(
    (cause) => cause !== UNKNOWN_CAUSE && !listCauses([control]).includes(cause),
  );
  const enough = stopped.length === 0 ? "" : ` That was enough against ${enumerate(stopped.map(nameCause))}.`;
  return [`"no lock" re-checks that a job is still its own before it begins.${enough}`];
}

function nameHarmlessFaults(result: LockResult): string[] {
  const { arms, faults } = result;
  // Without a baseline, no duplicate may be the merit of the lock.
  if (mainControl(result)?.jobs.duplicatesByCause === undefined) return [];
  const causes = listCauses(arms);
  const injected = new Set(faults.filter(({ injectedAtMs }) => injectedAtMs !== null).map(({ name }) => name));
  const harmless = [...injected].filter((name) => !causes.includes(name));
  if (harmless.length === 0) return [];
  const timedByRedis = lockArms(result).filter(({ sendsTimeOfDay }) => sendsTimeOfDay === false);
  const names = enumerate(timedByRedis.map(nameColumn));
  const why =
    harmless.includes("worker-clock") && timedByRedis.length > 0
      ? ` A worker's clock cannot move the lease of ${names}: no command carries a time of day, so Redis alone times it.`
      : "";
  return [`${capital(enumerate(harmless.map(nameCause)))} caused no duplicate.${why}`];
}

function nameBacklog({ arms }: LockResult): string[] {
  const behind = arms.filter((arm) => !isLiteral(arm) && hasGrowingBacklog(arm));
  if (behind.length === 0) return [];
  const shares = behind.map((arm) => {
    const { grewBy = 0, arrived = 0 } = arm.backlog ?? {};
    return `${nameColumn(arm)}: by ${formatNumber(grewBy)} while ${formatNumber(arrived)} jobs arrived`;
  });
  return [`The backlog grows (${shares.join("; ")}). A longer run would have longer waits.`];
}
