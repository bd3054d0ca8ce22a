// Starts a worker that was given no source of jobs, to tell its user the command that tests the queues on which it
// listens.

import { join } from "node:path";
import { shellQuote } from "../../core/config/option.ts";
import { HarnessError, UsageError } from "../../core/errors.ts";
import { isPackageInstalled } from "../../core/installed.ts";
import { makeSupervisedTempFolder, startSupervisor } from "../../core/supervisor/parent.ts";
import { JobSource } from "../../jobs/stepped/source/source.ts";
import { findRedis } from "../../redis/find.ts";
import { listKeyCopies } from "../../redis/key-copies.ts";
import { commandPid } from "../../sandbox/current.ts";
import { Deployment } from "../../service/host/deployment.ts";
import type { AppPlan } from "../../service/plan.ts";
import { listBullQueues } from "../../service/queues/bull-keys.ts";
import { findLibrary } from "../../service/queues/queues.ts";
import type { CommandIo } from "../io.ts";
import { dependsOn, readManifest } from "../manifest.ts";
import { openAppTestEnvironment } from "./surroundings.ts";

interface QueueSearchRequest {
  plan: AppPlan;
  postgres: string | undefined;
  redisBin: string | undefined;
  /** The command that the user typed. */
  commandLine: string;
}

const MAX_SUGGESTED_QUEUES = 8;

async function describeQueues({ data, options }: Deployment, commandLine: string): Promise<string | undefined> {
  const withSource = (flag: string) => `  ${commandLine.replace("harness app", () => `harness app ${flag}`)}`;
  const keys = await listKeyCopies(data.redis);
  const queues = [...new Set(listBullQueues(keys).map(({ name }) => name))].sort();
  // Bull has the same keys, but cannot run BullMQ's jobs. Since version 5, BullMQ waits with another command.
  const isBull =
    isPackageInstalled("bull", options.cwd) && /cmd=brpoplpush/.test(String(await data.redis.client("LIST")));
  if (queues.length > 0 && !isBull) {
    const commands = queues.slice(0, MAX_SUGGESTED_QUEUES).map((name) => withSource(`--bullmq ${shellQuote(name)}`));
    const subject =
      queues.length > 1
        ? `the BullMQ queues ${queues.join(", ")}. Test each`
        : `the BullMQ queue ${queues[0]}. Test it`;
    return `This worker listens on ${subject} with:\n${commands.join("\n")}`;
  }
  await data.followDatabases();
  const tables = Object.keys((await data.readCatalog()).tables);
  const library = queues.length > 0 ? "Bull" : findLibrary([...(await data.listKeyNames()), ...tables])?.name;
  if (!library) return undefined;
  const served = queues.length > 0 ? `, and listens on ${queues.join(", ")}` : "";
  return `This worker uses ${library}${served}. Write a script that adds one job with the id in its argument, and test the worker with:\n${withSource("--start 'YOUR-SCRIPT {id}'")}`;
}

/** Call this only in a sandbox. @throws UsageError with the command to run, or with the code NO_QUEUE */
export async function suggestQueue(
  { plan, postgres, redisBin, commandLine }: QueueSearchRequest,
  io: CommandIo,
): Promise<never> {
  const { cwd, signal } = io;
  const supervisor = await startSupervisor({ runId: `app-${commandPid()}-${Date.now().toString(36)}` });
  const owner = { supervisor: async () => supervisor, breakOff() {} };
  const wanted = { plan, postgres, topology: "single", listen: undefined, externalServer: undefined };
  let [deployment, advice]: [Deployment?, (string | undefined)?] = [];
  try {
    io.progress.update({ phase: "starting the program, to see its queues", elapsedMs: 0 });
    const started = await Deployment.open(
      {
        plan,
        cwd,
        signal,
        supervisor,
        listen: undefined,
        backgroundWindowMs: 0,
        redis: await findRedis({ redisBin, supervisor }),
        outputFolder: join(makeSupervisedTempFolder(supervisor), "output"),
        openSurroundings: () => openAppTestEnvironment(wanted, owner, io),
        onUnstubbedHost() {},
      },
      await (await JobSource.open(plan, cwd, true)).load(),
    );
    deployment = started;
    await started.runUntilAborted(() => started.startService());
    advice = await describeQueues(started, commandLine);
  } catch (error) {
    if (!(error instanceof HarnessError)) throw error;
    // A program that does not start here may be no worker at all, unless its project depends on a queue.
    if (["bullmq", "bull"].some((name) => dependsOn(readManifest(cwd), name)))
      advice = `Holdfast could not start the worker to find its queues. ${error.message}`;
  } finally {
    io.progress.end();
    await deployment?.close();
    await supervisor.close();
  }
  throw new UsageError(advice ?? "The program uses no known queue.", { code: advice ? "NO_EFFECT" : "NO_QUEUE" });
}
