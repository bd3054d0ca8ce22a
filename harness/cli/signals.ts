import { isOrphanProcess } from "../core/process-state.ts";
import { tryOr } from "../core/try-or.ts";

/** The exit code for each signal that can interrupt a command. */
export const signalExitCodes = { SIGINT: 130, SIGTERM: 143, SIGHUP: 129 } as const;

export type InterruptSignal = keyof typeof signalExitCodes;

export interface SignalWatch {
  /** Aborted by the first signal. */
  signal: AbortSignal;
  /** The signal that came, if one did. */
  interruptedBy(): InterruptSignal | undefined;
  /** Lets signals have their usual effect again. */
  stop(): void;
}

/**
 * One interruption can arrive twice: `timeout` signals its child and then its group, and npm forwards a Ctrl-C that the
 * terminal has also sent.
 */
const SAME_INTERRUPTION_MS = 1_000;

/** Whether a signal has begun this process's shutdown. */
let isShuttingDown = false;

/**
 * The first signal asks the command to shut down gracefully. The second ends the process at once, and the supervisor
 * cleans up.
 */
export function watchSignals(
  target: Pick<NodeJS.Process, "on" | "off">,
  { tell, exit }: { tell(text: string): void; exit(code: number): void },
): SignalWatch {
  const controller = new AbortController();
  let first: InterruptSignal | undefined;
  let firstAtMs = 0;
  const listeners = (Object.keys(signalExitCodes) as InterruptSignal[]).map((name) => {
    const listener = () => {
      if (first === undefined) {
        first = name;
        firstAtMs = performance.now();
        isShuttingDown = true;
        tell(`${name}: shutting down. The results so far are kept. A second signal exits immediately.`);
        controller.abort(new Error(`interrupted by ${name}`));
        return;
      }
      if (performance.now() - firstAtMs >= SAME_INTERRUPTION_MS) exit(signalExitCodes[name]);
    };
    target.on(name, listener);
    return [name, listener] as const;
  });
  return {
    signal: controller.signal,
    interruptedBy: () => first,
    stop() {
      isShuttingDown = false;
      for (const [name, listener] of listeners) target.off(name, listener);
    },
  };
}

/** How often this process checks that its parent still runs, in ms. */
const POLL_INTERVAL_MS = 1_000;

/**
 * npx and npm scripts run a command in a shell. A signal to npm ends this shell, but does not reach this process. So
 * this process ends when the shell is gone. After `setsid`, it leads its own process group, and then keeps running.
 */
export function endWithNpm({
  environment = process.env as Readonly<Record<string, string | undefined>>,
  leadsGroup = leadsItsGroup(),
  parent = () => process.ppid,
  isOrphaned = isOrphanProcess,
  end = () => void process.kill(process.pid, "SIGTERM"),
} = {}): void {
  if (environment.npm_lifecycle_event === undefined || leadsGroup) return;
  const first = parent();
  // The shell may have ended while Node was starting.
  const wasGone = isOrphaned();
  const timer = setInterval(() => {
    if (!wasGone && parent() === first) return;
    clearInterval(timer);
    // A signal to the whole group ends the shell too. Another signal would discard the results.
    if (!isShuttingDown) end();
  }, POLL_INTERVAL_MS);
  timer.unref();
}

function leadsItsGroup(): boolean {
  return tryOr(() => process.kill(-process.pid, 0), false);
}
