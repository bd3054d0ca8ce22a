import type { OptionOrigin } from "../../core/config/option.ts";
import { formatDurationMs } from "../../core/config/units.ts";
import { formatCountWithNoun } from "../../core/words.ts";
import { CYCLE_MS, extraPauseMs, faultProfiles } from "../../faults/profiles.ts";

interface RoundOptions {
  duration: number;
  rounds: number;
  pause: number | undefined;
  faults: readonly string[];
}

interface FittedRounds {
  /** The adjusted option defaults, in command-line syntax. */
  defaults: { duration?: string; rounds?: string };
  /** Messages that tell the user which options were adjusted, and why. */
  adjustments: string[];
}

/**
 * If the rounds are too short for their fault profile, changes whichever of `--duration` and `--rounds` the user did
 * not set.
 */
export function fitRoundsToFaults(
  { duration, rounds, pause, faults }: RoundOptions,
  origins: Readonly<Record<string, OptionOrigin>>,
): FittedRounds {
  const fitted: FittedRounds = { defaults: {}, adjustments: [] };
  const profile = faultProfiles.find(({ name }) => faults.includes(name));
  const neededMs = (profile?.minRoundMs ?? 0) + extraPauseMs(pause);
  if (!profile || duration / rounds >= neededMs) return fitted;
  const why = `because the faults need rounds of at least ${formatDurationMs(neededMs)}`;
  if (origins.duration?.kind === "default") {
    const longer = formatDurationMs(rounds * (CYCLE_MS + extraPauseMs(pause)));
    return { defaults: { duration: longer }, adjustments: [`Using --duration ${longer}, ${why}.`] };
  }
  const fewer = origins.rounds?.kind === "default" ? Math.max(1, Math.floor(duration / neededMs)) : rounds;
  if (fewer < rounds) {
    fitted.defaults.rounds = String(fewer);
    fitted.adjustments.push(`Using ${formatCountWithNoun(fewer, "round")} instead of ${rounds}, ${why}.`);
  }
  // Tell the user that the injected pauses were shortened. If one cannot be, planning fails before this message is
  // shown.
  if (duration / fewer < neededMs)
    fitted.adjustments.push(
      `The pauses are shortened to fit rounds of ${formatDurationMs(Math.floor(duration / fewer))}.`,
    );
  return fitted;
}
