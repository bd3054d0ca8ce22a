// Decides whether a side effect came from the worker that is about to be killed. A line in a file or a row in a table does not name its worker.

import { listRoles } from "../../service/plan.ts";
import { listEffects, type SteppedEffect } from "../../service/record/events.ts";
import { takesJobs } from "../infer/profile.ts";
import type { ProfiledTestbed } from "./testbed.ts";

/** Returns a function that tells what is known about a worker's side effects from now on. */
export function watchEffectsOf(testbed: ProfiledTestbed, worker: number): () => SteppedEffect {
  const { plan, recorder, observation } = testbed;
  let known: SteppedEffect = plan.effects ? "none" : "unattributed";
  let readEvents = recorder.events.length;
  return () => {
    const effects = listEffects(recorder.events.slice(readEvents));
    readEvents = recorder.events.length;
    const jobs = effects.flatMap((effect) => (effect.worker === 0 ? effect.job : []));
    // Credit each effect to its job's latest owner, because another worker may have taken the job over while this one was held.
    const owners = jobs.length > 0 ? observation.findOwners(jobs) : [];
    const authors = [
      ...effects.map((effect) => effect.worker),
      ...owners.map((owner) => owner ?? findOnlyActiveWorker(testbed, worker)),
    ];
    if (authors.includes(worker)) known = "own";
    else if (known === "none" && authors.includes(undefined)) known = "unattributed";
    return known;
  };
}

/** Finds the only worker that can be running a job: the claimer of a cron run, the only consumer, or the holder of a global lock. */
function findOnlyActiveWorker({ plan, profile, activity, ticker }: ProfiledTestbed, held: number): number | undefined {
  const consumers = listRoles(plan).flatMap((role) => (takesJobs(role, profile) ? role.workers : []));
  if (ticker || consumers.length === 1) return held;
  const [lock, ...others] = profile.jobLocks;
  return lock && others.length === 0 && !lock.name.includes("*") ? activity.heldLocks()[0]?.worker : undefined;
}
