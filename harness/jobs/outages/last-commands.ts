// Remembers the last command of each process, so that a finding can say after which one a worker died.

import { redactAndTruncate } from "../../core/secrets.ts";
import { isScript } from "../../redis/commands.ts";
import { listWorkerEvents, processOf } from "../../service/record/events.ts";
import type { Recorder } from "../../service/record/recorder.ts";
import { type Command, isBlocking, type Request } from "../record/redis-commands.ts";
import { isStatement } from "../record/statements.ts";
import { getLuaScriptName, isIdlePoll } from "./job-trail.ts";

interface LastCommandTracker {
  note(request: Request): void;
  /** When a worker last got a reply, or 0 if never. Blocking reads that timed out do not count. */
  repliedNs(worker: number): number;
  /** Records the last command of each process that was killed or has crashed. */
  record(): void;
}

const MAX_COMMAND_LENGTH = 160;

export function trackLastCommands(
  recorder: Pick<Recorder, "events" | "noteWorker">,
  nameOfScript: (hash: string) => string | undefined,
): LastCommandTracker {
  const latest = new Map<string, Request>();
  const repliesNs = new Map<number, number>();
  // Format a command without its values, because they may be the user's data.
  const showCommand = ({ name, args, keys }: Command) =>
    [name, ...(isScript(name) ? [getLuaScriptName(name, args, nameOfScript)] : []), ...keys.slice(0, 1)].join(" ");
  return {
    repliedNs: (worker) => repliesNs.get(worker) ?? 0,
    note(request) {
      if (request.value === "null" && request.commands.some(isBlocking)) return;
      repliesNs.set(request.worker, request.atNs);
      // Do not record a query that matched no rows as the worker's last command, because many workers keep polling the
      // queue while they run a job.
      if (isStatement(request) && request.value === "null") return;
      if (!isIdlePoll(request) || request.commands[0]?.name === "GET") latest.set(processOf(request), request);
    },
    record() {
      const deaths = [...listWorkerEvents(recorder.events, "killed"), ...listWorkerEvents(recorder.events, "crashed")];
      for (const process of new Set(deaths.map(processOf))) {
        const request = latest.get(process);
        if (!request) continue;
        const command = redactAndTruncate(request.commands.map(showCommand).join("; "), MAX_COMMAND_LENGTH);
        recorder.noteWorker(request.worker, "last-command", { command }, request.incarnation);
      }
    },
  };
}
