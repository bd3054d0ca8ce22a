import type { Journal } from "../../history/journal.ts";
import type { AppPlan } from "../../service/plan.ts";
import type { Activity } from "../../service/record/activity.ts";
import type { Recorder } from "../../service/record/recorder.ts";
import type { Profile } from "../infer/profile.ts";
import { kindOf, wordsOf } from "../record/redis-commands.ts";
import type { SentStatement } from "../record/statements.ts";
import type { AppServers } from "./servers.ts";

export interface StatementObserver {
  /** Whether a side effect comes from a job that an earlier fault test left in the database, and so must be ignored. */
  isLeftOver(effect: string): boolean;
  /**
   * Remembers the jobs that may remain in the database, so that a later fault test ignores them if they are
   * redelivered.
   */
  finish(jobs: () => readonly string[]): void;
  close(): void;
}

interface StatementObserverOptions {
  plan: AppPlan;
  profile: Profile | undefined;
  servers: AppServers;
  journal: Journal;
  recorder: Recorder;
  activity: Activity;
}

export function observeStatements(
  { plan, profile, servers: { postgres }, journal, recorder, activity }: StatementObserverOptions,
  onStatement: (statement: SentStatement) => void,
): StatementObserver {
  const stopListening = postgres?.onStatement((worker, statement) => {
    onStatement({ ...statement, worker, atNs: journal.now(), incarnation: recorder.incarnationOf(worker) });
    if (!profile?.claims || statement.value === "error") return;

    if (profile.claims.isQueue && profile.dequeueCommands.has(kindOf(statement))) activity.noteReady(worker);
  });
  return {
    isLeftOver(effect) {
      // Also match by the number in the side effect: a request to `/letters/7` belongs to job 7.
      const numbered = wordsOf(effect).filter((word) => /\d/.test(word));
      return [effect, ...(numbered.length === 1 ? numbered : [])].some((name) => postgres?.earlierJobs.has(name));
    },
    finish(jobs) {
      if (!profile?.claims) return;

      const hasNewNames = plan.work.from !== "program" && profile.canRepeat && !profile.reusesNames;
      if (hasNewNames) for (const job of jobs()) postgres?.earlierJobs.add(job);
    },
    close: () => stopListening?.(),
  };
}
