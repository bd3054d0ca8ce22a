// The one list of warnings that may stand beside PASSED, each with the reason why it hides no harm. If you cannot give
// such a reason, judge the thing itself, or record an untested property, which makes the verdict UNKNOWN.
import { z } from "zod";

const ONLY_BESIDE_A_FAILURE = "It is printed only if the run fails, or is interrupted.";
const FOLLOWED_UP =
  "The search forces the race that would turn it into a violation. Without a search, its property is not tested.";
const BLOCKS_FOR_ONE_LEASE =
  "The key blocks others for at most one lease, as a dead holder's does. Blocking for longer is a violation.";
const NEEDS_DECLARATION = "It makes the run UNKNOWN, unless the user declares it harmless.";
const JOBS_ARE_JUDGED = "Each job is still judged by its effects, and so is the recovery.";
const MATCHES_SEQUENTIAL_RUN = "The rows, calls and statuses still had to equal those of a sequential run.";
const WRONG_RETURN_VALUE = "Only a return value is wrong. Who held the key is judged from the command trace.";

/** The warnings that a result stores as text, by kind. */
export const WARNING_KINDS = {
  "any: example from init": "The file that the user named was tested in full.",
  "any: wide known finding": "The user accepted these violations, and the report still shows them.",
  "any: known finding has grown": ONLY_BESIDE_A_FAILURE,

  "lock: simulated": "The user asked for virtual time. Whatever the model lacks makes the run UNKNOWN.",
  "lock: performance only": "The user switched the faults off, and the table omits the properties that need them.",
  "lock: benchmark": "It concerns a performance figure, on which no property rests.",
  "lock: round set aside": "Another round was run in its place, and too many such rounds make the run UNKNOWN.",
  "lock: server restarted": "The round is still judged in full, like any other.",
  "lock: gap in the trace":
    "Holders are judged from the workers' events, and keys need traced grants in order to pass.",
  "lock: untimed commands": "The order of the commands is still judged, and so are the workers' own times.",
  "lock: truncated journal": "A killed process loses at most its last event, and the checks allow for the kill.",
  "lock: cross-slot command": "It concerns Redis Cluster, which the user did not select. There, the command fails.",
  "lock: thread safety": ONLY_BESIDE_A_FAILURE,
  "lock: real trials instead of the search": "The trials inject the search's faults, and decide the verdict.",
  "lock: margins not measured": "Margins describe what no lock can prevent, so no property rests on them.",
  "lock: job is not told of a loss": "Renewal is judged by the key. A lease that a fault ends is not guaranteed.",
  "lock: short TTL": "A lease that ends during a job is judged in the measured rounds, and printed as not guaranteed.",
  "lock: another client in the project":
    "It is a guess from other source files. The result names the client that was tested.",
  "lock: error in a check": "The check's property is not tested, so the run is UNKNOWN.",
  "lock: findings": "It repeats findings that LOCK_FINDING_WARNINGS lists.",

  "app: fault not injected": "Its trial is repeated, or makes the run UNKNOWN.",
  "app: unconfirmed loss": ONLY_BESIDE_A_FAILURE,
  "app: expired lock": NEEDS_DECLARATION,
  "app: stopped timer": NEEDS_DECLARATION,
  "app: unguarded release": "It makes the run UNKNOWN if pauses were tested, unless the user declares it harmless.",
  "app: waiting jobs": NEEDS_DECLARATION,
  "app: wrong session": NEEDS_DECLARATION,
  "app: unrecognized lock": JOBS_ARE_JUDGED,
  "app: interrupted job": JOBS_ARE_JUDGED,
  "app: restarted worker": JOBS_ARE_JUDGED,
  "app: from a worker": JOBS_ARE_JUDGED,
  "app: growth": "It is a cost. A worker that it stops fails the recovery or crashes, and both are violations.",
  "app: shorter calendar": "It names the last tick that was tested. Every calendar test ends somewhere.",

  "scenario: repeated token": NEEDS_DECLARATION,
  "scenario: success without effect":
    "It makes the run UNKNOWN, unless its body has an error, or the user declares it harmless.",
  "scenario: observe gets 404": NEEDS_DECLARATION,
  "scenario: rejected request": "The client was told, and the data had to equal that of a run without this request.",
  "scenario: rejected key": MATCHES_SEQUENTIAL_RUN,
  "scenario: other response bodies": MATCHES_SEQUENTIAL_RUN,
  "scenario: double success": "The data is right, both responses are equal, and the route only sets a state.",
  "scenario: fails alone": "An action that never succeeds makes the run UNKNOWN.",
  "scenario: unused ignore entry": "It excludes nothing, so more is compared than the user asked for.",
  "scenario: timer": "Repeating the run showed that no action causes the change.",
  "scenario: adapted to the tests": "It concerns how the requests were recorded. Each is then tested in full.",
  "scenario: not retried": ONLY_BESIDE_A_FAILURE,

  "simulation: unfinished": ONLY_BESIDE_A_FAILURE,
  "simulation: advice": "It explains a property that is not tested, so the run is UNKNOWN.",
  "simulation: few schedules": "A pass needs each fault at each kind of command, however slow the machine is.",
  "simulation: no assertions": "A simulation that neither starts a process nor asserts anything is UNKNOWN.",
  "simulation: crash after a fault": "The process is restarted, and every property is still judged.",
  "simulation: leak": "Its fault is repeated until a pool would be empty. A key without its TTL makes the run UNKNOWN.",

  "matrix: lock not installed": "Its cells show as not run, and the user did not name the lock.",
  "matrix: one shard": "The user asked for this part.",

  "converge: special values":
    "The write throws, so it cannot go unnoticed, or JSON and plain objects give the value a meaning of their own.",
  "converge: other generator": "The schedules are other ones, but each is judged in full.",
  "converge: undefined before the first write": "Every written value other than undefined is still compared.",
  "converge: system clock": "No field resolves its conflicts by time, so clock skew cannot change the right value.",
  "converge: missing browser API":
    "The API neither stores nor sends data. Any other missing API makes the run UNKNOWN.",
  "converge: over its time": "It concerns only how long the run took.",
  "converge: passes with shared modules": ONLY_BESIDE_A_FAILURE,
  "converge: hung schedules": ONLY_BESIDE_A_FAILURE,
  "converge: shrinking cut short": ONLY_BESIDE_A_FAILURE,
} as const satisfies Record<string, string>;

/** The kinds of lock finding that may be reported as a warning, by tag. Any other kind is a violation. */
export const LOCK_FINDING_WARNINGS: Readonly<Record<string, string>> = {
  "ownership: unguarded": FOLLOWED_UP,
  "hygiene: token used again": FOLLOWED_UP,
  "renewal: not resumed": FOLLOWED_UP,
  "validity: no OK": "It only explains a violation, which fails the run.",
  "renewal: taken again": "Nobody else held the key meanwhile, or the lock has no way to tell its job.",
  "renewal: growing lease": "A key that outlasts its dead holder's lease is a violation of its own.",
  "hygiene: too many commands": "It is a cost, which the benchmarks measure.",
  "hygiene: lost after release": "The job has already ended, so the signal changes nothing.",
  "hygiene: renewal after release": "A command that changes the next holder's key is a violation of its own.",
  "hygiene: growth of memory": "It is a guess from the heap's size. Running out of memory is a violation of its own.",
  "orphan lock: no TTL": "No worker was refused by the key. The search adds a rival, whose refusal is a violation.",
  "orphan lock: kept alive": "No worker was refused by the key. The search adds a rival, whose refusal is a violation.",
  "liveness: left by a release":
    "No worker was refused by the key. The search adds a rival, whose refusal is a violation.",
  "liveness: left by a refusal": BLOCKS_FOR_ONE_LEASE,
  "orphan lock: left after a refusal": BLOCKS_FOR_ONE_LEASE,
  "orphan lock: taken after giving up": BLOCKS_FOR_ONE_LEASE,
  "hang: acquire": "Several faults hit the call, and it kept the time limit for each of them.",
  "hang: extend": "Several faults hit the call, and it kept the time limit for each of them.",
  "hang: release": "Several faults hit the call, and it kept the time limit for each of them.",
  "hang: replies out of step": "Whatever the lock does with a wrong reply is a violation of its own.",
  "linearizability: refused while free": "The job is retried. A lock that keeps refusing violates progress.",
  "linearizability: released without holding": WRONG_RETURN_VALUE,
  "linearizability: owner told it is not": WRONG_RETURN_VALUE,
  "linearizability: failed release freed the key": WRONG_RETURN_VALUE,
  "linearizability: broken assumption": "No lock can prevent Redis from losing its key.",
};

/** Whether only a search can tell if a lock's warning is harmless. */
export const needsFollowUp = (tag: string): boolean => LOCK_FINDING_WARNINGS[tag] === FOLLOWED_UP;

/** A result's warning. Its type is branded, so that a text compiles only if it comes from `warning`. */
export const warningSchema = z.string().brand<"Warning">();

export type Warning = z.infer<typeof warningSchema>;

/** Makes a warning. Its kind must be in WARNING_KINDS. */
export const warning = (_kind: keyof typeof WARNING_KINDS, text: string): Warning => text as Warning;

/** Starts a warning with the name of the lock, CRDT or simulation that it is about. */
export const warningAbout = (subject: string, text: Warning): Warning => `${subject}: ${text}` as Warning;
