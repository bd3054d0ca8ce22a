// Runs a command's work in a sandbox, and serves that process from outside.

import { existsSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { RpcChannel } from "../../core/channel.ts";
import { HarnessError, messageOf, UnavailableError } from "../../core/errors.ts";
import { exportRegisteredSecrets, importRegisteredSecrets } from "../../core/secrets.ts";
import { makeFolders, withStorageErrors } from "../../core/storage-error.ts";
import { type Supervisor, startSupervisor } from "../../core/supervisor/parent.ts";
import type { Result } from "../../results/result-schema.ts";
import { explainRefusals, inferRefusedConnections, inferRefusedWrites } from "../../sandbox/explain.ts";
import { reach } from "../../sandbox/forwarded-ports.ts";
import { type OpenSandbox, openSandbox, type SandboxPolicy } from "../../sandbox/open.ts";
import { CANNOT_ISOLATE } from "../../sandbox/programs.ts";
import { readRefusals } from "../../sandbox/record.ts";
import type { CommandIo } from "../io.ts";
import type { InsideApi, OutsideApi } from "./messages.ts";
import { listOutsideTasks } from "./outside-tasks.ts";
import { type PreparedFiles, prepareRealFiles, type RealFiles } from "./real-files.ts";

export interface SandboxedWork extends SandboxPolicy, RealFiles {
  /** The ports of `--allow-port`, on which the user's servers must listen. */
  requiredPorts: readonly number[];
  /** The files that Holdfast itself creates in the project, such as that of `--emit-test`. */
  outputFiles: readonly string[];
  /** True for work that has nothing to save, and may be too busy to notice a request to stop. */
  isKilledOnAbort?: boolean;
}

/**
 * Runs a task in a new sandbox, and returns what its work returns.
 * @param entry a built file that calls `serveInSandbox`
 */
export async function runInSandbox<Value>(
  entry: string,
  task: unknown,
  work: SandboxedWork,
  io: CommandIo,
): Promise<Value> {
  for (const port of work.requiredPorts)
    if (!(await reach({ host: "localhost", port }))?.destroy())
      throw new UnavailableError(
        `--allow-port ${port}: nothing listens on localhost:${port}. Start that server first.`,
        {
          code: "NO_SERVER",
        },
      );
  const supervisor = await startSupervisor({ runId: `sandbox-${process.pid}-${Math.round(performance.now() * 1e3)}` });
  let files: PreparedFiles | undefined;
  try {
    files = prepareRealFiles(work, supervisor);
    const policy = {
      ...work,
      writable: [...work.writable, ...files.writable],
      protected: files.protected,
      frozen: files.frozen ?? [],
      scratchFiles: [...work.scratchFiles, ...work.outputFiles],
    };
    const sandbox = await openSandbox(entry, policy, supervisor);
    return (await serve(sandbox, task, work, supervisor, io).finally(sandbox.closePorts)) as Value;
  } finally {
    files?.release();
    await supervisor.close();
  }
}

async function serve(
  { child, port, settings, forwarded }: OpenSandbox,
  task: unknown,
  { outputFiles, isKilledOnAbort }: SandboxedWork,
  supervisor: Supervisor,
  io: CommandIo,
): Promise<unknown> {
  const { progress, signal, cwd, argv, colour, width, isTerminal = false } = io;
  const told = new Set<string>();
  /**
   * Explains the refusals that have not been explained yet.
   * @param output may quote the errors of the user's programs
   */
  function explain(output: string): string[] {
    const refusals = [
      ...readRefusals(settings),
      ...inferRefusedWrites(output, settings),
      ...inferRefusedConnections(output, cwd, settings),
    ];
    return explainRefusals(refusals, cwd, settings).filter((line) => !told.has(line) && told.add(line));
  }
  const tell = (output: string) => explain(output).forEach((line) => void progress.note(line));
  let isReported = false;
  function beforeReport({ status, statusReason }: Result): void {
    isReported = true;
    // An UNKNOWN that a refusal has caused names it already.
    if (status !== "passed" && !statusReason.includes("the sandbox blocked")) tell(statusReason);
  }
  const tasks = listOutsideTasks({ child, supervisor, io, beforeReport });

  const ended = new Promise<Error>((resolve) => port.onClose(resolve));
  const channel = new RpcChannel<InsideApi, OutsideApi>(port, {
    note: (text) => progress.note(text),
    announce: (text) => progress.announce(text),
    update: (state) => progress.update(state),
    end: () => progress.end(),
    stdout: (text) => io.stdout(text),
    stderr: (text) => io.stderr(text),
    setRunFolder: (path) => io.setRunFolder(path),
    async perform(name, args, secrets) {
      importRegisteredSecrets(secrets);
      return await Reflect.apply(tasks[name], undefined, args);
    },
    keepFile(path, text) {
      if (existsSync(path)) return;
      withStorageErrors(path, () => {
        makeFolders(dirname(path));
        writeFileSync(path, text, { flag: "wx" });
      });
    },
  });
  const abort = () => (isKilledOnAbort ? child.kill("SIGKILL") : channel.notify("abort", messageOf(signal.reason)));
  if (signal.aborted) abort();
  signal.addEventListener("abort", abort);
  try {
    const facts = { cwd, argv, colour, width, isTerminal };
    const secrets = exportRegisteredSecrets();
    const value = await channel.call("run", { task, io: facts, secrets, forwarded, outputFiles });
    if (!isReported) tell("");
    return value;
  } catch (error) {
    if (signal.aborted) throw isKilledOnAbort || messageOf(error) === messageOf(signal.reason) ? signal.reason : error;
    // A process that exits with a code of its own has printed the reason, such as a failed mount.
    if (child.exitCode)
      throw new HarnessError(`${messageOf(error)}.`, { code: "SANDBOX_ENDED", exitCode: Math.max(child.exitCode, 64) });
    if (!(error instanceof HarnessError) || ["OWN_SERVER", CANNOT_ISOLATE].includes(error.code)) throw error;
    const message = [error.message, ...explain(error.message)].join("\n");
    // Test runners print the stack, which has its own copy of the message.
    Object.assign(error, { message, stack: error.stack?.replace(error.message, () => message) });
    const needsNamespaces = readRefusals(settings).some(({ action }) => action === "start" || action === "load");
    throw needsNamespaces || error.message.includes("Holdfast did not start ")
      ? new UnavailableError(error.message, { code: CANNOT_ISOLATE })
      : error;
  } finally {
    signal.removeEventListener("abort", abort);
    if (child.connected) child.disconnect();
    await ended;
  }
}
