import { Channel, childProcessPort } from "../../core/channel.ts";
import { builtFile } from "../../core/folders.ts";
import { processorTimeMs } from "../../core/process-state.ts";
import { type Supervisor, spawnOwned } from "../../core/supervisor/parent.ts";
import type { CellFault } from "../../results/matrix-schema.ts";
import { blocks, neverYields } from "../never-yields.ts";
import type { Explored, Explorer, ExplorerListener, Progress, WantedSearch } from "./explorer.ts";
import type { Subject } from "./play.ts";
import type { Defect } from "./search.ts";

/** A process that computes this long without a message is stuck in the lock's own code, ms. To load the lock takes a while, too. */
const SILENT_MS = 20_000;
/** A process that has work, and uses no processor time for this long, waits in a synchronous call, ms. */
const BLOCKED_MS = 30_000;
const LOOK_EVERY_MS = 1_000;

/**
 * A schedule runs much code, and each part of it only a few times. V8 spends less processor time on it when it collects garbage
 * less often, inlines fewer functions into others, and does both on one thread. V8 must not allocate in its old
 * generation, because no object outlives its schedule.
 */
export const FOR_SHORT_RUNS = [
  "--min-semi-space-size=16",
  "--max-inlined-bytecode-size-cumulative=300",
  "--single-threaded",
  "--no-allocation-site-pretenuring",
];

/** A defect that has happened again in a fresh process. */
export interface ConfirmedDefect extends Defect {
  faults: CellFault[];
}

export interface ExploreOptions extends WantedSearch {
  supervisor: Supervisor;
  signal: AbortSignal;
  onProgress?(progress: Progress): void;
  /** Called with all defects so far, when a defect is confirmed or gets a better schedule. A new defect is the last one. */
  onDefects?(defects: readonly ConfirmedDefect[]): void;
}

/**
 * Searches in a process of its own. A second process plays each defect again, with fresh copies of the lock. A defect that does
 * not happen there is left out, and the result is unknown if no other defect counts.
 * @throws HarnessError when the lock's code keeps the process busy for ever, or blocks it
 */
export async function explore(
  subject: Subject,
  options: ExploreOptions,
): Promise<Explored & { defects: ConfirmedDefect[] }> {
  const { seed, timeMs, schedule, defect, isPartOfRun, signal, onProgress = () => {}, onDefects } = options;
  signal.throwIfAborted();
  let defects: ConfirmedDefect[] = [];
  const unconfirmed: string[] = [];
  let confirmer: ExplorerProcess | undefined;
  let confirming = Promise.resolve();
  // The calls wait for each other, because a process has only one virtual time.
  const inConfirmer = (act: (process: ExplorerProcess) => Promise<void>) => {
    confirmer ??= startExplorer(options, { progress() {}, found() {} });
    confirming = confirming.then(() => act(confirmer!));
    confirming.catch((error: Error) => searcher.fail(error));
  };
  const confirm = async (defect: Defect, { call }: ExplorerProcess) => {
    const known = defects.findIndex(({ tag, inherent }) => tag === defect.tag && inherent === defect.inherent);
    const faults = await call("confirm", subject, defect);
    if (faults) {
      const confirmed = { ...defect, faults };
      defects = known < 0 ? [...defects, confirmed] : defects.with(known, confirmed);
      onDefects?.(defects);
    } else if (!defect.inherent) unconfirmed.push(defect.tag);
  };
  const searcher = startExplorer(options, {
    progress: onProgress,
    found: (defect) => inConfirmer((process) => confirm(defect, process)),
  });
  // An early start saves the user a second. During `harness lock`, the workers need the processor.
  if (!isPartOfRun) inConfirmer(({ call }) => call("prepare", subject));
  try {
    const explored = await searcher.call("explore", subject, { seed, timeMs, schedule, defect, isPartOfRun });
    await confirming;
    const tag = unconfirmed.find((one) => !defects.some((defect) => defect.tag === one && !defect.inherent));
    return { ...explored, defects, doubt: tag ? notConfirmed(tag) : explored.doubt };
  } finally {
    searcher.end();
    confirmer?.end();
  }
}

const notConfirmed = (tag: string): string =>
  `The search saw "${tag}", but a fresh process did not. The lock may keep state from one schedule to the next, such as in a package or a file.`;

interface ExplorerProcess {
  call: Channel<Explorer, ExplorerListener>["call"];
  /** Rejects the running call. */
  fail(error: Error): void;
  end(): void;
}

/** Finds out from its processor time that a process is stuck. So it does not matter how busy the machine is. */
export class Watchdog {
  private usedMs = 0;
  private usedAtResetMs = 0;
  private idleMs = 0;

  /** The process has shown that it goes on. */
  reset(): void {
    this.usedAtResetMs = this.usedMs;
    this.idleMs = 0;
  }

  /** Call it once in `LOOK_EVERY_MS`, with the processor time of the process. Returns an error if the process is stuck. */
  look(usedMs = this.usedMs): Error | undefined {
    // The looks are counted, and the clock is not read, because the whole machine may have slept.
    this.idleMs = usedMs > this.usedMs ? 0 : this.idleMs + LOOK_EVERY_MS;
    this.usedMs = usedMs;
    if (this.idleMs >= BLOCKED_MS) return blocks(BLOCKED_MS);
    return usedMs - this.usedAtResetMs > SILENT_MS ? neverYields(SILENT_MS) : undefined;
  }
}

function startExplorer({ supervisor, signal }: ExploreOptions, listener: ExplorerListener): ExplorerProcess {
  const entry = builtFile("harness/simulation/explore/entry.js");
  const child = spawnOwned(supervisor, process.execPath, [...FOR_SHORT_RUNS, entry], {
    stdio: ["ignore", "ignore", "inherit", "ipc"],
    serialization: "advanced",
  });
  const watchdog = new Watchdog();
  let hasWork = false;
  const watch = setInterval(async () => {
    const stuck = hasWork && watchdog.look(await processorTimeMs(child.pid!));
    if (stuck) channel.close(stuck);
  }, LOOK_EVERY_MS);
  const channel = new Channel<Explorer, ExplorerListener>(childProcessPort(child, "The process that searches"), {
    progress(progress) {
      watchdog.reset();
      listener.progress(progress);
    },
    found: listener.found,
  });
  const abort = () => channel.close(signal.reason as Error);
  signal.addEventListener("abort", abort, { once: true });
  return {
    call(name, ...args) {
      watchdog.reset();
      hasWork = true;
      return channel.call(name, ...args).finally(() => {
        hasWork = false;
      });
    },
    fail: (error) => channel.close(error),
    end() {
      clearInterval(watch);
      signal.removeEventListener("abort", abort);
      child.removeAllListeners("message");
      child.kill("SIGKILL");
    },
  };
}
