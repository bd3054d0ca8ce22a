// A kill can cause a duplicate only between a job's side effect and its acknowledgement. A run that never hit that
// window cannot pass.
import type { SteppedEffect } from "../../service/record/events.ts";
import { isRepeated } from "../judge/guarantee.ts";
import type { JobRecord, Trial } from "../judge/record.ts";
import type { IndexedRound } from "./read-round.ts";

type KillTrial = Trial & { events: IndexedRound };

const ADVICE =
  "The worker had no effect in time, or another worker took its job over. Rerun the test on a less busy machine, or with a longer job timeout.";

const readSteppedEffect = ({ events }: KillTrial): SteppedEffect | undefined =>
  events.marks("aimed").find(({ detail }) => detail.steppedEffect)?.detail.steppedEffect;

/** Marks the kills that had to follow a side effect as missed, unless one of their attempts did. */
export function markPrematureKills(trials: readonly KillTrial[], ledger: readonly JobRecord[]): void {
  const hasDuplicate = ({ id }: Trial) => ledger.some((unit) => unit.trial === id && isRepeated(unit));
  const kills = trials.filter(readSteppedEffect);
  const hits = kills.filter((kill) => readSteppedEffect(kill) === "own" || hasDuplicate(kill));
  // If side effects do not name their worker, only these kills show which roles have any: the job of such a role ran
  // alone, and had none.
  const mayLackEffects = ledger.some(({ effects }) => effects.some(({ worker }) => worker === 0));
  for (const kill of kills) {
    if (hits.some(({ role }) => mayLackEffects || role === kill.role)) continue;
    const fault = `${kill.fault}${kill.role ? ` of the role ${kill.role}` : ""}`;
    kill.missed ??= `The fault ${fault} is not known to have hit between a job's effect and its acknowledgement. ${ADVICE}`;
  }
}
