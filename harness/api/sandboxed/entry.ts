// Runs a function of the API inside its sandbox.
import { type PackedCall, unpackOptions } from "../../commands/sandboxed/call.ts";
import { serveInSandbox } from "../../commands/sandboxed/inside.ts";
import { API_WORK, type ApiWork, type ReplicaReplay, replayReplicas } from "../work.ts";

export type ApiTask = { work: keyof typeof API_WORK; call: PackedCall; extra: unknown } | ReplicaReplay;

serveInSandbox(async (task: ApiTask, io) => {
  if ("crdt" in task) return await replayReplicas(task);
  const { table, run }: ApiWork = API_WORK[task.work];
  return await run(
    unpackOptions(table, task.call),
    { cwd: io.cwd, argv: io.argv, file: task.call.file },
    io,
    task.extra,
  );
});
