import { z } from "zod";

/** The key that identifies a violation across runs. */
export const findingKeySchema = z.object({
  property: z.string(),
  /** How the property was violated, such as `duplicates` or `lost work`. If absent, the key matches any kind. */
  kind: z.string().optional(),
  /**
   * The faults that the violation needs. Empty if it needs none. Absent if the run cannot tell, because its faults
   * overlap.
   */
  faults: z.array(z.string()).optional(),
  /**
   * The causes of the violation, which distinguish bugs with the same symptom: the server that failed, the replica
   * actions involved, or the lock findings that led to it.
   */
  causes: z.array(z.string()).optional(),
  /**
   * The root cause of a lock's violation, such as `ownership: deleted`. If set, accepting this finding accepts every
   * symptom of that cause, in any property.
   */
  cause: z.string().optional(),
  /**
   * For replicas: whether the harmed value got stuck before it had left its device, or afterwards. Absent if that is
   * not known.
   */
  stage: z.enum(["upload", "download"]).optional(),
});

export type FindingKey = z.infer<typeof findingKeySchema>;

/** A finding that the user has accepted, and whether it recurred in this run. */
export const knownFindingSchema = findingKeySchema.extend({
  subject: z.string(),
  reason: z.string().optional(),
  /** How many jobs the finding affected when the user accepted it. */
  size: z.object({ seen: z.int(), n: z.int() }).optional(),
  /** `no harm` means that the finding's faults were injected, but it did not recur. */
  outcome: z.enum(["occurred", "no harm", "not tested"]),
});

export type KnownFinding = z.infer<typeof knownFindingSchema>;

/** In a known finding, this stands for any kind of fault that can make a holder lose its lease. */
export const LOST_LEASE = "lost-lease";
const LEASE_FAULTS = ["long-job", "worker-pause", "lost-keys", "clock", "redis-unavailable"];

export const followsFault = ({ faults = [] }: FindingKey, name: string): boolean =>
  faults.some((fault) => fault === name || (name === LOST_LEASE && LEASE_FAULTS.includes(fault)));

const hasSameSymptomOrCause = (known: FindingKey, found: FindingKey): boolean =>
  (known.cause === undefined
    ? known.property === found.property
    : [found.cause, ...(found.causes ?? [])].includes(known.cause)) &&
  (known.kind === undefined || known.kind === found.kind);

/**
 * Whether replicas differ because a value never left its device. It is one defect, whether an old or a new replica
 * misses the value.
 */
const isMissingUpload = ({ kind = "", stage }: FindingKey): boolean =>
  stage === "upload" && /^(DIVERGED|LATE-JOINER)\b/.test(kind);

/**
 * True if an accepted finding covers a new violation. The violation may need additional faults, since it still would
 * not happen without the accepted ones.
 */
export const coversFinding = (known: FindingKey, found: FindingKey): boolean =>
  (hasSameSymptomOrCause(known, found) || [known, found].every(isMissingUpload)) &&
  (known.stage ?? found.stage) === (found.stage ?? known.stage) &&
  (known.faults ?? []).every((name) => followsFault(found, name)) &&
  (known.causes ?? []).every((cause) => found.causes?.includes(cause));

/**
 * The distinct fault names, sorted. A held step is named after its ordinary event, so that accepting a delay does not
 * accept a race.
 */
export const uniqueFaultNames = (faults: readonly { name: string; meanwhile?: string | undefined }[]): string[] =>
  [...new Set(faults.map(({ name, meanwhile = name }) => meanwhile))].sort();

export const pickFindingKey = ({ property, kind, faults }: FindingKey): FindingKey => ({ property, kind, faults });

/** Formats a finding's key, such as `"exactly once" (duplicates) with worker-kill`. */
export function describeFindingKey({ property, cause, kind = cause, faults, causes }: FindingKey): string {
  const needs = faults === undefined ? "" : faults.length === 0 ? " without a fault" : ` with ${faults.join(" + ")}`;
  const involves = cause === undefined && causes?.length ? ` in ${causes.join(" + ")}` : "";
  return `"${property}"${kind === undefined ? "" : ` (${kind})`}${involves}${needs}`;
}
