// Stores the leaks and the waiters' figures of a lock, for `harness explore` and `harness lock` alike.
import type { LongUseFindings } from "../../lock/explore/long-use.ts";
import { DEFAULT_CALLS_PER_MINUTE } from "../../lock/leaks/terms.ts";
import type { Leak, LeakTest, WaiterFigures } from "../../results/leak-schema.ts";
import { quoteSource } from "../../traffic/places/quote-source.ts";

interface Context {
  arm: string;
  callsPerMinute?: number | undefined;
  cwd: string;
}

export function storeLongUse(
  findings: LongUseFindings | undefined,
  { arm, callsPerMinute = DEFAULT_CALLS_PER_MINUTE, cwd }: Context,
): { leaks: LeakTest[]; waiters: WaiterFigures[] } {
  const { leaks, waiters } = findings ?? {};
  const withSource = (leak: Leak): Leak => {
    const [source] = quoteSource([{ place: leak.place }], cwd);
    return { ...leak, place: source?.place, source };
  };
  return {
    leaks: leaks ? [{ arm, callsPerMinute, ...leaks, found: leaks.found.map(withSource) }] : [],
    waiters: waiters ? [{ arm, ...waiters }] : [],
  };
}
