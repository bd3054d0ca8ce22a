import { type ChildProcess, type IOType, type SpawnOptions, spawn } from "node:child_process";
import type { Options } from "execa";
import { childProcessRpcPort, type RpcPort } from "./channel.ts";
import { resolveDistFile } from "./folders.ts";
import { type Supervisor, spawnSupervised } from "./supervisor/parent.ts";

export interface NodeChildOptions extends Pick<SpawnOptions, "cwd" | "env" | "detached" | "windowsHide"> {
  /** Names the process in errors: "The fault proxy". */
  name: string;
  /**
   * If set, the child runs in its own session and is killed when the run ends. Otherwise the child must exit when its
   * IPC port closes.
   */
  supervisor?: Supervisor | undefined;
  /** A command prefix that launches Node, such as `unshare --net`. It must exec Node in the same process. */
  launcher?: readonly string[];
  nodeFlags?: readonly string[];
  args?: readonly string[];
  /** The stdio settings for the child's stderr and any extra file descriptors. */
  outputs: readonly [stderr: IOType, ...further: IOType[]];
  /** Aborting this signal closes the IPC port with the signal's reason, but does not kill the child process. */
  signal?: AbortSignal;
}

export interface NodeChild {
  child: ChildProcess;
  /**
   * The parent's end of the IPC connection, for use in a `RpcChannel`. The child gets its end from
   * `parentProcessRpcPort`.
   */
  port: RpcPort;
}

/** Runs one of Holdfast's compiled files in a Node child process, and returns the child with its IPC port. */
export function startNodeChild(entry: string, options: NodeChildOptions): NodeChild {
  const { name, supervisor, launcher = [], nodeFlags = [], args = [], outputs, signal, ...rest } = options;
  const [file, ...words] = [...launcher, process.execPath, ...nodeFlags, resolveDistFile(entry), ...args];
  const how = { ...rest, serialization: "advanced" } as const;
  const stdio = ["ignore", "ignore", ...outputs] as const;
  // Without a supervisor, as in a user's test suite, use plain spawn: loading execa would slow down every test file.
  const child = supervisor
    ? spawnSupervised(supervisor, file!, words, { ...how, stdio, ipc: true } as Options).nodeChildProcess
    : spawn(file!, words, { ...how, stdio: [...stdio, "ipc"] });
  const port = childProcessRpcPort(child, name);
  return { child, port: signal ? closedOnAbort(port, signal) : port };
}

function closedOnAbort(port: RpcPort, signal: AbortSignal): RpcPort {
  return {
    ...port,
    onClose(listener) {
      const abort = () => listener(signal.reason as Error);
      if (signal.aborted) abort();
      signal.addEventListener("abort", abort, { once: true });
      port.onClose((reason) => {
        signal.removeEventListener("abort", abort);
        listener(reason);
      });
    },
  };
}
