/** Maps each required kind of evidence, such as `grants`, to the explanation and advice to show if a run has none. */
export type RequiredEvidence = Readonly<Record<string, string>>;

export const LOCK_NEVER_GRANTED_MESSAGE = "The lock was never granted.";

/**
 * Why a check has no row in the table of properties: the history lacks the only situation that could break it. Short or
 * reduced runs often lack these situations, so such a run names the check as not tested, and takes its verdict from the
 * other checks.
 */
export const MISSING_SITUATIONS = {
  ownership: "no worker released a lock while another holder had its key",
  fencing: "no key was granted twice",
  "right values": "no two replicas wrote the same data concurrently",
  "confirmed writes": "the server never restarted after it had answered a write",
  clock: "no clock stepped back behind a timestamp",
} as const;

/** Whether a line of a result's `leftOut` gives one of the `MISSING_SITUATIONS`. */
export const isMissingSituation = (line: string): boolean =>
  Object.values(MISSING_SITUATIONS).some((reason) => line.includes(reason));

const NOTHING_CHANGED =
  "No operation changed a value. Check that view() or value() reflects the operations. An adapter finds a custom operation's name in that operation's `field` property.";

/**
 * The evidence that each property requires in order to pass. All listed kinds are required. Evidence must be something
 * that the system under test did or experienced. Counts of schedules or rounds do not qualify, because a system that
 * does nothing has those too.
 */
export const REQUIRED_EVIDENCE = {
  // What must have happened in a lock test before each property can pass, with the message to show if it did not.
  "lock: mutual exclusion": {
    "contested acquires":
      "No two workers competed for the same lock. Use stronger faults, such as `--faults default`, or fewer keys (--keys).",
  },
  "lock: keys": { grants: "The command trace contains no key for any acquired lock." },
  "lock: ownership": { "contested releases": "No worker released a lock while another holder had its key." },
  "lock: renewal": { "long jobs": "No job held the lock for longer than its TTL, so renewal was never needed." },
  "lock: progress": {
    grants: LOCK_NEVER_GRANTED_MESSAGE,
    "grants after a refusal":
      "No worker got the lock after it had been refused or kept waiting. Check that the release frees the key, or use a longer --duration.",
  },
  "lock: progress without rivals": { grants: LOCK_NEVER_GRANTED_MESSAGE },
  "lock: fencing": { tokens: "The lock declares fencing tokens, but no acquire returned one." },
  "lock: jobs": { jobs: "No job was done." },
  "lock: no crash": { calls: "No worker called the lock." },
  "lock: no leak": { "counts after calls": "The leak test made no call." },
  "lock: limit": { measured: "The figure was not measured." },
  "lock: own check": { grants: LOCK_NEVER_GRANTED_MESSAGE },

  // What must have happened in a custom simulation before each property can pass, with the message to show if it did
  // not.
  "simulation: end": {
    "processes or assertions":
      "The simulation started no process and asserted nothing. Start your code with sim.spawn, and say what must hold with sim.always or node:assert.",
  },
  "simulation: check": { evaluations: "Its check never ran." },
  "simulation: situation": {
    occurrences:
      "No schedule made this sim.sometimes condition true. Give the search more --time, or change the simulation to trigger it.",
  },

  // What must have happened in a service test before each property can pass, with the message to show if it did not.
  "app: guarantee": { jobs: "No job had an effect." },
  "app: recovery": {
    probes: "No new job ran after a fault, so recovery was not tested. Give each job that you add a new id.",
  },
  "app: crash steps": { "crash points": "No worker crash was tested between the commands of a job." },
  "app: worker": { faults: "Some faults never hit the job." },
  "app: check": { checks: "The --check command never ran." },
  "app: answers": { requests: "No request reached APP_URL." },
  "app: ownership": { locks: "No worker took a lock." },
  "app: no incident": {
    "signs of work": "No worker completed a job, answered a request successfully, or wrote to Redis.",
  },

  // What must have happened in a cron job test before each property can pass, with the message to show if it did not.
  "app: ticks": {
    ticks: "No cron tick had an effect.",
    "later runs": "The cron job took effect only once, so the test cannot tell whether it keeps running.",
  },
  "app: recovery of ticks": { probes: "The run ended before it had tested a cron tick after a fault." },

  // What must have happened in a race condition scenario before each property can pass, with the message to show if it
  // did not.
  "scenario: serializable": { pairs: "Some pairs of actions never ran concurrently." },
  "scenario: atomic": { actions: "Some actions were never hit by a fault." },
  "scenario: idempotent": { jobs: "Some jobs were never delivered twice." },
  "scenario: replay": {
    trials: "The counterexample's pause or fault was not injected, because its target command was never sent.",
  },

  // What must have happened in a replica test before each property can pass, with the message to show if it did not.
  "replicas: convergence": { "synced changes": NOTHING_CHANGED },
  "replicas: right values": { "changed values": NOTHING_CHANGED },
  "replicas: late joiner": { "late joiners": NOTHING_CHANGED },
  "replicas: own writes": {
    "synced changes of an only writer":
      "No action changed a replica's view while it was the only writer. If an action becomes visible only after a sync or a timer, set syncChangesView.",
  },
  "replicas: calm run": {
    "calm runs": "No schedule could be compared with a sequential baseline. Run more schedules.",
  },
  "replicas: no lost update": {
    "concurrent pairs":
      "No two concurrent actions were checked. That needs two replicas in addition to any server, and enough schedules.",
  },
  "replicas: check at rest": { "checks at rest": NOTHING_CHANGED },
  "replicas: each action": {
    actions:
      "An action never ran to completion. Make sure that its pick() calls get non-empty lists, or run more schedules.",
  },
  "replicas: order": { "placed items": "No item was inserted. Run more schedules." },
  "replicas: undo": { undos: "Nothing was undone. Run more schedules." },
  "replicas: invariants": { "guarded operations": "No counter decrement or unique-key claim was accepted." },
  "replicas: garbage collection": {
    collections: "No schedule reached its final garbage collection. Run more schedules.",
  },
  "replicas: no crash": { operations: "No operation was accepted." },
  "replicas: any step": { events: "No step ran." },
} as const satisfies Record<string, RequiredEvidence>;

/**
 * Identifies a kind of property, and so what a run must exercise before it can pass. Reports may show another name,
 * such as "exactly once" for `app: guarantee`.
 */
export type PropertyKind = keyof typeof REQUIRED_EVIDENCE;
