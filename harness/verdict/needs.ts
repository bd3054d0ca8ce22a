/** For each unit of evidence, in the plural: what a run says if it has none, and what to change. */
export type Needs = Readonly<Record<string, string>>;

/**
 * What must have happened for each property to hold. A property needs all of its units.
 * A unit is something that the subject did or went through. A count of schedules or rounds is none: a subject that does nothing has that, too.
 */
export const NEEDS = {
  // Locks.
  "lock: progress": {
    grants: "The lock was never granted.",
  },

  // Services.
  "app: guarantee": { jobs: "No job had an effect." },
  "app: recovery": { probes: "No work came after a fault. Give the jobs new names each time that they are added." },

  // Scheduled jobs.

  // Scenarios.
  "scenario: serializable": { pairs: "Not each pair of actions ran at the same time." },

  // Replicas.
  "replicas: right values": { "changed values": "No operation changed a value." },
} as const satisfies Record<string, Needs>;

/** A kind of property. Its row in a table may have another name, as the guarantee has `exactly once`. */
export type Claim = keyof typeof NEEDS;
