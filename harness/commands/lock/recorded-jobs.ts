// Reads the file of `--arrivals 'recorded(FILE)'`, and sets the options that follow from it.
import { resolve } from "node:path";
import { flagName, isSetByUser, type ResolvedOptions } from "../../core/config/option.ts";
import { formatDurationMs, formatRate } from "../../core/config/units.ts";
import { invalidOptionsError, messageOf, UsageError } from "../../core/errors.ts";
import { readTextFile, refuseLargeFile } from "../../core/text-file.ts";
import { formatCountWithNoun } from "../../core/words.ts";
import { LONGEST_RUN_MS } from "../../lock/options.ts";
import { type ColumnRole, parseJobLog } from "../../lock/plan/job-log.ts";
import { MAX_RECORDING_BYTES, Recording } from "../../lock/plan/recording.ts";
import { isSweepOfServers } from "../../results/lock-schema.ts";
import type { lockOptionTable } from "../config/option-tables.ts";

type LockOptions = ResolvedOptions<typeof lockOptionTable>;

/** @throws UsageError */
export function applyRecordedJobs(
  options: LockOptions,
  file: string,
  folder: string,
): { options: LockOptions; recording: Recording; note: string } {
  const { values, texts, origins } = options;
  const what = `--arrivals recorded(${file})`;
  const ofLoad = ["rate", "duration", ...(isSweepOfServers(values.sweep?.of) ? [] : (["sweep"] as const))] as const;
  const conflict = ofLoad.find((key) => isSetByUser(origins[key]));
  if (conflict) throw invalidOptionsError(`${what} sets the load itself: remove --${flagName(conflict)}.`);
  const roles: ColumnRole[] = ["time"];
  if (!isSetByUser(origins.keys)) roles.push("key");
  if (!isSetByUser(origins.jobTime)) roles.push("duration");
  const recording = readRecording(resolve(folder, file), roles, what);
  const { count, durationMs, sharedKeys, jobTime, jobsWithoutDuration, isSpread } = recording;
  if (durationMs > LONGEST_RUN_MS)
    throw invalidOptionsError(`${what} spans more than a year. Check its earliest and latest times.`);

  const rounds = isSetByUser(origins.rounds) ? values.rounds : 1;
  const rate = { perMinute: (60_000 * count) / durationMs };
  const derived = {
    rate: [formatRate({ perMinute: Number(rate.perMinute.toPrecision(4)) })],
    duration: [formatDurationMs(rounds * durationMs)],
    ...(!isSetByUser(origins.rounds) && { rounds: ["1"] }),
    ...(sharedKeys && { keys: [String(sharedKeys)] }),
    ...(jobTime && { jobTime: [`recorded(${file})`] }),
  };
  const keys = sharedKeys ? ` on ${formatCountWithNoun(sharedKeys, "key")}` : "";
  const note = [
    `${file} has ${formatCountWithNoun(count, "job")}${keys} in ${formatDurationMs(durationMs)}.`,
    isSpread && "Its times are whole seconds, so the jobs of each second are spread over it.",
    !jobTime && roles.includes("duration") && "It has no durations, so the default --job-time applies.",
    jobTime &&
      jobsWithoutDuration > 0 &&
      `Durations are drawn from the other jobs for ${formatCountWithNoun(jobsWithoutDuration, "job")} without one.`,
  ];
  return {
    options: {
      ...options,
      values: { ...values, rate, rounds, duration: rounds * durationMs, keys: sharedKeys ?? values.keys },
      texts: { ...texts, ...derived },
      origins: {
        ...origins,
        ...Object.fromEntries(Object.keys(derived).map((key) => [key, { kind: "derived", detail: what } as const])),
      },
    },
    recording,
    note: note.filter(Boolean).join(" "),
  };
}

function readRecording(path: string, roles: readonly ColumnRole[], what: string): Recording {
  try {
    refuseLargeFile(path, MAX_RECORDING_BYTES);
    return new Recording(parseJobLog(readTextFile(path), roles));
  } catch (error) {
    throw new UsageError(`${what}: ${messageOf(error)}`, { code: "BAD_VALUE", cause: error });
  }
}
