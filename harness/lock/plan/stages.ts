// A load in stages, such as a burst or a ramp. Each round plays all stages, so that no backlog is cut off.
import type { LoadStage } from "../../contracts/lock-plan.ts";
import { isSetByUser, type OptionOrigin } from "../../core/config/option.ts";
import {
  formatDurationMs,
  formatRate,
  parseDurationMs,
  parseRate,
  type Rate,
  UnitError,
} from "../../core/config/units.ts";
import { invalidOptionsError } from "../../core/errors.ts";
import type { RandomStream } from "../../core/random-stream.ts";
import { formatCountWithNoun } from "../../core/words.ts";
import { sum } from "../../statistics/sums.ts";

/** A parsed `--rate` value. With stages, `perMinute` is their mean. */
export type RateOption = Rate | { perMinute: number; stages: readonly LoadStage[] };

const MAX_STAGES = 50;
const STEADY = /^(.+?)\s+for\s+(.+)$/i;
const RAMP = /^(.+?)\s+to\s+(.+?)\s+(?:over|for)\s+(.+)$/i;

/** Parses one rate, or stages such as `20/s for 1min, 20/s to 100/s over 5min`. Throws `UnitError`. */
export function parseRateOption(text: string): RateOption {
  if (!/\b(for|to|over)\b/i.test(text)) return parseRate(text);
  // A comma within a number, as in 1,200, belongs to the rate, whose parser rejects it.
  const stages = text.split(/(?<!\d),|,(?!\d)/).map((piece) => parseStage(piece.trim()));
  if (stages.length > MAX_STAGES) throw new UnitError(`it has ${stages.length} stages: the maximum is ${MAX_STAGES}.`);
  const jobs = sum(stages, countJobs);
  if (jobs < 1) throw new UnitError(`"${text}" gives less than one job: raise a rate, or make a stage longer.`);
  return { perMinute: (60_000 * jobs) / totalMs(stages), stages };
}

function parseStage(text: string): LoadStage {
  const [, rate, length] = STEADY.exec(text) ?? [];
  const [, from = rate, to = rate, duration = length] = RAMP.exec(text) ?? [];
  if (from === undefined || to === undefined || duration === undefined)
    throw new UnitError(`"${text}" is not a valid stage; write 200/s for 10s, or 20/s to 100/s over 5min.`);
  const durationMs = Math.round(parseDurationMs(duration));
  if (durationMs === 0) throw new UnitError(`"${text}": a stage must last at least 1ms.`);
  if (from.includes("/") !== to.includes("/") && ![from, to].includes("0"))
    throw new UnitError(`"${text}": give both rates a unit, as in 20/s to 100/s.`);
  return { fromPerMinute: parseStageRate(from), toPerMinute: parseStageRate(to), durationMs };
}

function parseStageRate(text: string): number {
  if (/^0(\s*\/\s*(s|min|h))?$/.test(text)) return 0;
  const rate = parseRate(text);
  if (rate === "max") throw new UnitError("a stage cannot have the rate max; write a number, such as 200/s.");
  return rate.perMinute;
}

export const findStages = (rate: RateOption): readonly LoadStage[] | undefined =>
  rate !== "max" && "stages" in rate ? rate.stages : undefined;

export const totalMs = (stages: readonly LoadStage[]): number => sum(stages, ({ durationMs }) => durationMs);

export const meanPerMinute = ({ fromPerMinute, toPerMinute }: LoadStage): number => (fromPerMinute + toPerMinute) / 2;

export const peakPerMinute = (stages: readonly LoadStage[]): number =>
  Math.max(...stages.flatMap(({ fromPerMinute, toPerMinute }) => [fromPerMinute, toPerMinute]));

const countJobs = (stage: LoadStage): number => (meanPerMinute(stage) * stage.durationMs) / 60_000;

export function formatStage({ fromPerMinute, toPerMinute, durationMs }: LoadStage): string {
  const [from, to] = [fromPerMinute, toPerMinute].map((perMinute) =>
    perMinute % 60 === 0 ? `${perMinute / 60}/s` : formatRate({ perMinute }),
  );
  return `${from === to ? `${from} for` : `${from} to ${to} over`} ${formatDurationMs(durationMs)}`;
}

/**
 * The stages set the length of a round. `--rounds`, or else a longer `--duration`, says how often they are played.
 * @throws UsageError if these options contradict the stages
 */
export function fitRoundsToStages(
  stages: readonly LoadStage[],
  values: { duration: number; rounds: number },
  origins: Readonly<Record<string, OptionOrigin>>,
): { duration: number; rounds: number; adjustments: string[] } {
  const roundMs = totalMs(stages);
  const [hasDuration, hasRounds] = [isSetByUser(origins.duration), isSetByUser(origins.rounds)];
  const repeats = hasDuration ? Math.round(values.duration / roundMs) : 1;
  const rounds = hasRounds ? values.rounds : repeats;
  const duration = rounds * roundMs;
  const length = `The stages of --rate last ${formatDurationMs(roundMs)}`;
  if (hasDuration && (values.duration < roundMs || rounds !== repeats))
    throw invalidOptionsError(
      `${length}, and each round plays all of them. Remove --duration ${formatDurationMs(values.duration)}.`,
    );
  const adjustments =
    hasDuration && duration !== values.duration
      ? [`${length}, so the load lasts ${formatDurationMs(duration)}: ${formatCountWithNoun(rounds, "round")}.`]
      : [];
  return { duration, rounds, adjustments };
}

/** The arrival times of one round, in whole microseconds. A fraction of a job is carried over to the next stage. */
export function drawStageTimesUs(stages: readonly LoadStage[], isRandom: boolean, random: RandomStream): number[] {
  return stages.flatMap((stage, index) => {
    const before = stages.slice(0, index);
    const jobsBefore = sum(before, countJobs);
    const length = Math.round(jobsBefore + countJobs(stage)) - Math.round(jobsBefore);
    const startMs = totalMs(before);
    return Array.from({ length }, (_, job) => (isRandom ? random.float() : (job + 0.5) / length))
      .sort((a, b) => a - b)
      .map((share) => Math.floor(1_000 * (startMs + stage.durationMs * shareOfTime(stage, share))));
  });
}

/** The share of a stage's time by which this share of its jobs has arrived, while the rate changes linearly. */
function shareOfTime({ fromPerMinute: from, toPerMinute: to }: LoadStage, shareOfJobs: number): number {
  if (from === to) return shareOfJobs;
  return (Math.sqrt(from ** 2 + shareOfJobs * (to ** 2 - from ** 2)) - from) / (to - from);
}
