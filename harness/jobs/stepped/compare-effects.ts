// Compares a job's effects with those of its run without a fault. A call is compared with its content, after its
// provider has dropped the repeats that it recognizes. This module does no I/O.
import { redactAndTruncate, redactSecrets } from "../../core/secrets.ts";
import { formatMasked, subtractMultiset } from "../../races/judge/compare.ts";
import { collectValuesByField, findVolatileFields } from "../../races/judge/noise.ts";
import type { Outcome, Tables } from "../../service/data/outcome.ts";
import { splitBatch } from "../../service/providers/batches.ts";
import { formatRoute, readContent } from "../../service/providers/calls.ts";
import { haveSameParameters, remembersKey } from "../../service/providers/idempotency-keys.ts";
import type { JobEffect, Snapshot } from "./snapshot.ts";

export interface Difference {
  /** `the effect "7"`, or `the write to orders`. */
  subject: string;
  /** The values that differ. Absent if a whole effect is missing or repeated. */
  data?: { field: string; text: string };
  /** True if further control runs may show that the value varies without a fault. */
  isOutlier?: boolean;
  /** The effect that is repeated, or that has other content. */
  effect?: JobEffect;
  /** The table or key pattern of a write. */
  table?: string;
}

export interface Mismatch {
  missing: Difference[];
  repeated: Difference[];
  /** The calls that were sent with other content. */
  changed: Difference[];
  /** The calls that repeat an idempotency key with other content, so that the provider rejects or drops them. */
  reused: Difference[];
  /** What only the job's error path does: a call with new content to a usual endpoint, such as an alert, or a write. */
  additional: Difference[];
}

const MAX_VALUE_LENGTH = 60;

function toTables(effects: readonly JobEffect[]): Tables {
  const calls = effects.flatMap(splitBatch).flatMap(({ call }) => call ?? []);
  return Object.fromEntries(
    [...Map.groupBy(calls, formatRoute)].map(([route, same]) => [
      route,
      { source: "calls", rows: same.map(readContent) },
    ]),
  );
}

/**
 * Keeps the effects that a provider carries out, and pairs each one that it ignores with the first that had its key.
 */
function deduplicate(effects: readonly JobEffect[]): { applied: JobEffect[]; ignored: [JobEffect, JobEffect][] } {
  const [applied, ignored]: [JobEffect[], [JobEffect, JobEffect][]] = [[], []];
  for (const effect of effects.flatMap(splitBatch)) {
    const first = applied.find(
      (one) => one.key !== undefined && one.key === effect.key && remembersKey(one, effect.atMs),
    );
    if (!first) applied.push(effect);
    else if (effect.providerKey?.overwrites) applied[applied.indexOf(first)] = effect;
    else ignored.push([effect, first]);
  }
  return { applied, ignored };
}

/** The unknown hosts at which a repeat counted once only because it had a key. */
export function listAssumedHosts(effects: readonly JobEffect[]): string[] {
  const repeats = [...deduplicate(effects).ignored.flat(), ...effects.filter(({ wasRepeated }) => wasRepeated)];
  return [...new Set(repeats.flatMap(({ providerKey }) => providerKey?.assumedHost ?? []))];
}

export class EffectComparer {
  /** The fields of calls that differ between control runs, such as times and random ids. */
  private readonly noise = new Set<string>();
  private readonly ignored: readonly string[];
  /**
   * False if the id in the job's side effect changes from run to run, as a generated id does. Side effects are then
   * only counted.
   */
  private hasStableNames = true;
  private comparesContent = true;

  constructor(ignored: readonly string[]) {
    this.ignored = ignored;
  }

  /** Returns a comparer that disregards content, for several jobs whose order may rightly change it. */
  withoutContent(): EffectComparer {
    const comparer = new EffectComparer([]);
    comparer.hasStableNames = this.hasStableNames;
    comparer.comparesContent = false;
    return comparer;
  }

  /** Learns what varies from the ends of two runs that did the same work. @param fromMs when the first began */
  learn(fromMs: number, finished: Snapshot, control: Snapshot): void {
    const listNames = ({ effects }: Snapshot) => String(effects.map(({ identity }) => identity).sort());
    this.hasStableNames &&= listNames(finished) === listNames(control);
    const toOutcome = ({ effects, timeMs }: Snapshot): Outcome => ({
      tables: toTables(effects),
      answers: [],
      tookMs: 0,
      clock: { fromMs, untilMs: timeMs },
    });
    for (const field of findVolatileFields([[finished, control].map(toOutcome)])) this.noise.add(field);
  }

  /** @param hasFailedCall whether a call has failed, so that the job may have run its error path */
  compare(seenEffects: readonly JobEffect[], expectedEffects: readonly JobEffect[], hasFailedCall = false): Mismatch {
    const { applied, ignored } = deduplicate(seenEffects);
    const list = (effects: readonly JobEffect[]) => effects.map((effect) => ({ effect, text: this.describe(effect) }));
    const [seen, expected] = [list(applied), list(deduplicate(expectedEffects).applied)];
    const extras = subtractMultiset(seen, expected);
    const mismatch: Mismatch = { missing: [], repeated: [], changed: [], reused: [], additional: [] };
    for (const { effect } of subtractMultiset(expected, seen)) {
      const at = extras.findIndex(
        (extra) => extra.effect.identity === effect.identity && !expected.some(({ text }) => text === extra.text),
      );
      const [other] = at < 0 ? [] : extras.splice(at, 1);
      // An overwritten resource with other content lacks the job's last write.
      const kind = other && !other.effect.providerKey?.overwrites ? "changed" : "missing";
      mismatch[kind].push(other ? this.contrast(other.effect, effect, this.noise) : { subject: this.name(effect) });
    }
    for (const { effect, text } of extras) {
      const isNew = hasFailedCall && effect.call !== undefined && !expected.some((one) => one.text === text);
      const difference = { subject: this.name(effect), effect };
      if (isNew) mismatch.additional.push({ ...difference, isOutlier: true });
      else mismatch.repeated.push(difference);
    }
    for (const [effect, first] of this.comparesContent ? ignored : []) {
      // A provider that compares the content rejects even a new timestamp. Any other drops the call, which matters only
      // if it had news.
      if (effect.providerKey?.rejectChange && !haveSameParameters(effect.call!, first.call!))
        mismatch.reused.push({ ...this.contrast(effect, first), isOutlier: false });
      else if (this.describe(effect) !== this.describe(first))
        mismatch.reused.push(this.contrast(effect, first, this.noise));
    }
    return mismatch;
  }

  /** Whether each repeated call is one of `inFlight`. Effects that are not calls, such as log lines, always are. */
  areInFlight(
    repeated: readonly Difference[],
    inFlight: readonly JobEffect[],
    expected: readonly JobEffect[],
  ): boolean {
    // Content is needed only to tell apart the calls that share a name.
    const isAlone = (effect: JobEffect) =>
      expected.flatMap(splitBatch).filter(({ identity }) => identity === effect.identity).length < 2;
    const list = (effects: readonly (JobEffect | undefined)[]) =>
      effects.flatMap((one) => (one?.call ? { text: isAlone(one) ? this.name(one) : this.describe(one) } : []));
    return (
      subtractMultiset(list(repeated.map(({ effect }) => effect)), list(inFlight.flatMap(splitBatch))).length === 0
    );
  }

  /** The idempotency keys of a repeated call and its first copy. Undefined unless both had one, and they differ. */
  findChangedKeys(repeated: readonly Difference[], seen: readonly JobEffect[]): string[] | undefined {
    // Without their content, different calls would look like copies.
    if (!this.comparesContent || !this.hasStableNames) return undefined;
    for (const { effect } of repeated) {
      if (!effect?.providerKey) continue;
      const copies = seen.flatMap(splitBatch).filter((one) => this.describe(one) === this.describe(effect));
      const keys = new Set(copies.flatMap(({ providerKey }) => providerKey?.value ?? []));
      if (keys.size > 1) return [...keys].map((key) => redactSecrets(key));
    }
    return undefined;
  }

  private name({ identity }: JobEffect): string {
    return this.hasStableNames ? `the effect "${identity}"` : "the effect";
  }

  private describe(effect: JobEffect): string {
    const { call } = effect;
    if (!call || !this.hasStableNames || !this.comparesContent) return this.name(effect);
    const masks = { noise: this.noise, ignored: this.ignored };
    return `${this.name(effect)} ${formatMasked(readContent(call), formatRoute(call), masks)}`;
  }

  /** Shows the first field in which a call differs from the one that it should equal. */
  private contrast(effect: JobEffect, expected: JobEffect, noise: ReadonlySet<string> = new Set()): Difference {
    const read = (one: JobEffect) => collectValuesByField({ tables: toTables([one]), answers: [] });
    const [own, other] = [read(effect), read(expected)];
    const show = (values: unknown[] = []) => values.map((value) => JSON.stringify(value)).join(", ") || "none";
    const field = [...own.keys(), ...other.keys()].find(
      (name) => !noise.has(name) && show(own.get(name)) !== show(other.get(name)),
    );
    const difference = { subject: this.name(effect), effect, isOutlier: true };
    if (field === undefined) return difference;
    const [is, should] = [own, other].map((values) => redactAndTruncate(show(values.get(field)), MAX_VALUE_LENGTH));
    return { ...difference, data: { field, text: `${field}: ${is}, expected ${should}` } };
  }
}
