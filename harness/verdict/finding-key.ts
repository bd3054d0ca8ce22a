import { z } from "zod";

/** What makes two violations the same finding, from run to run. */
export const findingKeySchema = z.object({
  property: z.string(),
  /** Tells apart the ways in which a property breaks: `duplicates` and `lost work`. Absent: any way. */
  kind: z.string().optional(),
  /** The names of the faults that it needs. Empty: it needs none. Absent: the run cannot tell, as its faults overlap. */
  faults: z.array(z.string()).optional(),
  /** Tells apart mistakes that break a property in one way: by the server that failed, a replica's actions, or a lock's earlier findings. */
  causes: z.array(z.string()).optional(),
  /** A lock's root cause, as `check: class`. A key that has one stands for all its symptoms, whichever property they violate. */
  cause: z.string().optional(),
});

export type FindingKey = z.infer<typeof findingKeySchema>;

/** A finding that the user has accepted, and what a run has to say about it. */
export const knownFindingSchema = findingKeySchema.extend({
  subject: z.string(),
  reason: z.string().optional(),
  /** How many jobs it affected when it was accepted. */
  size: z.object({ seen: z.int(), n: z.int() }).optional(),
  /** `no harm`: its faults struck, and it did not occur. */
  outcome: z.enum(["occurred", "no harm", "not tested"]),
});

export type KnownFinding = z.infer<typeof knownFindingSchema>;

/** A violation that needs the faults of `known` and further ones is a case of `known`: without these faults, it would not happen. */
export const covers = (known: FindingKey, found: FindingKey): boolean =>
  (known.cause === undefined
    ? known.property === found.property
    : [found.cause, ...(found.causes ?? [])].includes(known.cause)) &&
  (known.kind === undefined || known.kind === found.kind) &&
  (known.faults ?? []).every((name) => found.faults?.includes(name)) &&
  (known.causes ?? []).every((cause) => found.causes?.includes(cause));

/** Each name once, in one order. */
export const nameFaults = (faults: readonly { name: string }[]): string[] =>
  [...new Set(faults.map(({ name }) => name))].sort();

export const pickKey = ({ property, kind, faults }: FindingKey): FindingKey => ({ property, kind, faults });

/** `"exactly once" (duplicates) with worker-kill` */
export function describeKey({ property, cause, kind = cause, faults, causes }: FindingKey): string {
  const needs = faults === undefined ? "" : faults.length === 0 ? " without a fault" : ` with ${faults.join(" + ")}`;
  const involves = cause === undefined && causes?.length ? ` in ${causes.join(" + ")}` : "";
  return `"${property}"${kind === undefined ? "" : ` (${kind})`}${involves}${needs}`;
}
