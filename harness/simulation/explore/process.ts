import { Channel, childProcessPort } from "../../core/channel.ts";
import { builtFile } from "../../core/folders.ts";
import { processorTimeMs } from "../../core/process-state.ts";
import { type Supervisor, spawnOwned } from "../../core/supervisor/parent.ts";
import type { CellFault } from "../../results/matrix-schema.ts";
import { neverYields } from "../never-yields.ts";
import type { Explored, Explorer, ExplorerListener, Progress, WantedSearch } from "./explorer.ts";
import type { Subject } from "./play.ts";
import type { Defect } from "./search.ts";

/** A process that computes this long without a message is stuck in the lock's own code, ms. To load the lock takes a while, too. */
const SILENT_MS = 20_000;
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
 * @throws HarnessError when the lock's code keeps the process busy for ever
 */
export async function explore(
  subject: Subject,
  options: ExploreOptions,
): Promise<Explored & { defects: ConfirmedDefect[] }> {
  const { seed, timeMs, schedule, isPartOfRun, signal, onProgress = () => {}, onDefects } = options;
  signal.throwIfAborted();
  let defects: ConfirmedDefect[] = [];
  const unconfirmed: string[] = [];
  let confirmer: ExplorerProcess | undefined;
  let confirming = Promise.resolve();
  // The calls wait for each other, because a process has only one virtual time.
  const inConfirmer = (call: (channel: ExplorerProcess["channel"]) => Promise<void>) => {
    confirmer ??= startExplorer(options, { progress() {}, found() {} });
    confirming = confirming.then(() => call(confirmer!.channel));
    confirming.catch((error: Error) => searcher.channel.close(error));
  };
  const confirm = async (defect: Defect, channel: ExplorerProcess["channel"]) => {
    const known = defects.findIndex(({ tag, inherent }) => tag === defect.tag && inherent === defect.inherent);
    const faults = await channel.call("confirm", subject, defect);
    if (faults) {
      const confirmed = { ...defect, faults };
      defects = known < 0 ? [...defects, confirmed] : defects.with(known, confirmed);
      onDefects?.(defects);
    } else if (!defect.inherent) unconfirmed.push(defect.tag);
  };
  const searcher = startExplorer(options, {
    progress: onProgress,
    found: (defect) => inConfirmer((channel) => confirm(defect, channel)),
  });
  // An early start saves the user a second. During `harness lock`, the workers need the processor.
  if (!isPartOfRun) inConfirmer((channel) => channel.call("prepare", subject));
  try {
    const explored = await searcher.channel.call("explore", subject, { seed, timeMs, schedule, isPartOfRun });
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
  channel: Channel<Explorer, ExplorerListener>;
  end(): void;
}

function startExplorer({ supervisor, signal }: ExploreOptions, listener: ExplorerListener): ExplorerProcess {
  const entry = builtFile("harness/simulation/explore/entry.js");
  const child = spawnOwned(supervisor, process.execPath, [...FOR_SHORT_RUNS, entry], {
    stdio: ["ignore", "ignore", "inherit", "ipc"],
    serialization: "advanced",
  });
  let usedMs = 0;
  let usedAtMessageMs = 0;
  const watch = setInterval(async () => {
    usedMs = (await processorTimeMs(child.pid!)) ?? usedMs;
    if (usedMs - usedAtMessageMs > SILENT_MS) channel.close(neverYields(SILENT_MS));
  }, LOOK_EVERY_MS);
  const channel = new Channel<Explorer, ExplorerListener>(childProcessPort(child, "The process that searches"), {
    progress(progress) {
      usedAtMessageMs = usedMs;
      listener.progress(progress);
    },
    found: listener.found,
  });
  const abort = () => channel.close(signal.reason as Error);
  signal.addEventListener("abort", abort, { once: true });
  return {
    channel,
    end() {
      clearInterval(watch);
      signal.removeEventListener("abort", abort);
      child.removeAllListeners("message");
      child.kill("SIGKILL");
    },
  };
}
