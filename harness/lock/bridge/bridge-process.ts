import { createInterface } from "node:readline";
import { z } from "zod";
import type { LockNode } from "../../contracts/lock-adapter.ts";
import { lastErrorLine } from "../../core/errors.ts";
import { redactSecrets } from "../../core/secrets.ts";
import { tryOr } from "../../core/try-or.ts";
import { spawnUserHelper } from "../../sandbox/programs.ts";
import { bridgePids } from "./pids.ts";
import { reportStderr } from "./stderr.ts";

/**
 * A message to the subprocess that runs a lock in another language. `run` calls the lock. `end` makes that call's work
 * callback return, or throw the error.
 */
type BridgeRequest = ["run", call: number, name: string, ttlMs: number] | ["end", call: number, error: string | null];

const tookNs = z.number().nonnegative();
/**
 * A message from the subprocess that runs a lock in another language. `work`: the lock has invoked the work callback.
 * `over`: the lock has returned, or has thrown the error.
 */
const lineSchema = z.union([
  z.tuple([z.literal("ready")]),
  z.tuple([z.literal("work"), z.int(), tookNs]),
  z.tuple([z.literal("over"), z.int(), tookNs, z.string().nullable()]),
]);

export type LanguageBridgeMessage = Exclude<z.infer<typeof lineSchema>, ["ready"]>;

export interface LanguageBridgeProcess {
  send(request: BridgeRequest): void;
  close(): Promise<void>;
}

interface BridgeListeners {
  onReport(report: LanguageBridgeMessage): void;
  /** Called if the bridge process exits unexpectedly or writes an invalid message. */
  onFailure(error: Error): void;
}

const STDERR_TAIL = 4_000;

/**
 * Starts the process for a lock in another language, and waits until the lock is loaded. The process stays in the
 * worker's process group, so faults that pause or kill the worker hit it too. Lock calls are concurrent, so the
 * blocking pipe that replicas use does not fit.
 * @throws Error with the last error line of stderr, if the process exits before it is ready
 */
export function startLanguageBridgeProcess(
  [program = "", ...args]: readonly string[],
  node: LockNode,
  { onReport, onFailure }: BridgeListeners,
): Promise<LanguageBridgeProcess> {
  const env = { ...process.env, REDIS_URL: formatUrl(node), REDIS_HOST: node.host, REDIS_PORT: String(node.port) };
  const child = spawnUserHelper(program, args, { env });
  const { pid } = child;
  if (pid !== undefined) bridgePids.add(pid);
  child.once("exit", () => bridgePids.delete(pid!));
  let stderr = "";
  let isClosing = false;
  child.stderr.setEncoding("utf8").on("data", (chunk: string) => {
    stderr = redactSecrets(stderr + chunk).slice(-STDERR_TAIL);
  });
  createInterface({ input: child.stderr }).on("line", reportStderr);
  // Ignore a broken stdin pipe, because the child's `close` handler reports its exit.
  child.stdin.on("error", () => {});
  const exited = new Promise<void>((resolve) => child.once("exit", () => resolve()));

  function kill(): void {
    isClosing = true;
    process.off("exit", kill);
    // A child that failed to spawn has no PID, and killing it would signal our own process group.
    if (child.pid !== undefined) child.kill("SIGKILL");
  }
  process.once("exit", kill);

  const bridge: LanguageBridgeProcess = {
    send: (request) => void child.stdin.write(`${JSON.stringify(request)}\n`),
    async close() {
      kill();
      await exited;
      for (const stream of [child.stdin, child.stdout, child.stderr]) stream.destroy();
    },
  };
  return new Promise((resolve, reject) => {
    let report: (error: Error) => void = reject;
    function fail(problem: string): void {
      if (isClosing) return;
      kill();
      report(new Error(`${program} ${problem}`));
    }
    child.on("error", ({ message }) => fail(`could not be started (${message})`));
    child.once("close", (code, signal) => {
      fail(`ended with ${signal ?? `code ${code}`}: ${lastErrorLine(stderr) || "it printed no error"}`);
    });
    createInterface({ input: child.stdout }).on("line", (text) => {
      const line = parseLine(text);
      if (!line) return fail(`wrote ${redactSecrets(text).slice(0, 200)}, which is not a valid bridge message`);
      if (line[0] !== "ready") return onReport(line);
      report = onFailure;
      resolve(bridge);
    });
  });
}

function parseLine(text: string): z.infer<typeof lineSchema> | undefined {
  return tryOr(() => lineSchema.parse(JSON.parse(text)), undefined);
}

function formatUrl({ host, port, db, username = "", password, tls, tlsSkipsVerification }: LockNode): string {
  const login = password === undefined ? "" : `${encodeURIComponent(username)}:${encodeURIComponent(password)}@`;
  const address = `${host.includes(":") ? `[${host}]` : host}:${port}`;
  return `${tls ? "rediss" : "redis"}://${login}${address}/${db}${tlsSkipsVerification ? "?ssl_cert_reqs=none" : ""}`;
}
