// The texts of findings that only stored results have. A result holds its findings' classes, but not their titles.
import type { FindingClass } from "../../contracts/check.ts";
import { findingTag } from "../causes.ts";

/** The finding fields needed to look up its title and explanation. */
export interface FindingTextLookup {
  check: string;
  class: string;
  /** The finding's kind. Its absence identifies a result from an older version. */
  kind?: string | undefined;
  evidence?: readonly {
    atNs: number;
    op?: string;
    phase?: string;
    worker?: number;
    detail?: Record<string, unknown> | undefined;
  }[];
}

const unchecked = (verb: string, act: string, step: string) => ({
  title: `A worker ${verb} a lock that may belong to another worker`,
  why: `The ownership check and the ${step} must be one atomic step. If the check is missing, or is a separate command, the key can belong to another worker by then.`,
  fix: `Compare the token and ${act} the key in one Lua script.`,
});

/** Finding texts for older results, which did not record who sent each command and so need different explanations. */
const OLDER: Readonly<Record<string, Partial<FindingClass>>> = {
  "ownership: deleted": unchecked("deleted", "delete", "deletion"),
  "ownership: extended": unchecked("extended", "extend", "extension"),
  "ownership: replaced": {
    title: "A key was overwritten while a worker held it",
    why: "The command wrote a new value without checking who owned the key.",
    fix: "Take the key with SET NX, and renew it with a Lua script that compares the token first.",
  },
  "liveness: left by a release": {
    followsFrom: [
      "orphan lock: renewed after a failed release",
      "hygiene: renewal after release",
      "ownership: extended",
      "orphan lock: no TTL",
    ],
  },
};

/** Returns the text overrides for a finding that an older version stored, if any apply. */
export function legacyFindingText(finding: FindingTextLookup): Partial<FindingClass> | undefined {
  const { check, kind, evidence } = finding;
  if (kind !== undefined || evidence === undefined) return undefined;
  const holder = evidence.find(({ op, phase }) => op === "acquire" && phase === "ok")?.worker;
  const sender = evidence.findLast(({ op }) => op === "trace")?.detail?.worker;
  const showsTheft = holder !== undefined && sender !== undefined && sender !== holder;
  return check === "ownership" && showsTheft ? undefined : OLDER[findingTag(finding)];
}

/**
 * The titles of finding classes that occur only in results from earlier versions. Those results contain their own fix
 * text.
 */
const APP_TITLES: Readonly<Record<string, string>> = {
  "taken back at a start": "A restarted worker requeued jobs that other workers were running",
  "taken back too early": "A job was requeued while a worker was still running it",
  "taken back twice": "A job was requeued twice, so the queue had two copies",
  "sent to all copies": "Each worker gets each job",
  "added twice": "A job was added to the queue twice",
  "check then act": "A job ran twice, and both runs found the same key missing",
  "Redis away": "Redis did not answer for longer than the lease",
  "PostgreSQL away": "PostgreSQL restarted, and a job was done again",
  "connection lost": "A server's reply was late or lost, and a job ran twice",
  "put back": "A worker requeued a job that it had completed",
  "same consumer": "Several workers read a stream under the same consumer name",
  "given back": "A worker finished its job during shutdown, and another worker repeated it",
  "given up": "A worker abandoned a job, but still completed it",
  "not claimed": "A worker ran a job that another worker had claimed",
  "not looked again": "A worker acquired the lock for a job that was already done",
  "locked for long": "Jobs stay locked for a long time",
  "nobody looks": "Nobody looks for stalled jobs",
  "taken for done": "A worker treated an unfinished job as done",
  "finished too early": "A worker marked a job as done in Redis before doing it",
  "finished without effect": "A worker marked a job as done, but the job had no effect",
  forgotten: "Redis assigned a job to a worker that does not know about it",
  "producer failed": "The producer failed",
};

export function retiredAppFindingText(name: string): Pick<FindingClass, "title" | "why"> | undefined {
  const title = APP_TITLES[name];
  return title === undefined
    ? undefined
    : { title, why: "An earlier version of Holdfast inferred this from the events." };
}
