import { Channel, childProcessPort } from "../../core/channel.ts";
import { HarnessError } from "../../core/errors.ts";
import { builtFile } from "../../core/folders.ts";
import { processorTimeMs } from "../../core/process-state.ts";
import { type Supervisor, spawnOwned } from "../../core/supervisor/parent.ts";
import type { Explored, Explorer, ExplorerListener, Progress, WantedSearch } from "./explorer.ts";
import type { Subject } from "./play.ts";
import type { Defect } from "./search.ts";

/** A process that computes for so long and says nothing is stuck in the lock's own code, ms. To load the lock takes a while, too. */
const SILENT_MS = 20_000;
const LOOK_EVERY_MS = 1_000;

/**
 * A schedule runs much code, and each part of it only a few times. V8 spends less processor time on it when it collects garbage
 * less often, inlines fewer functions into others, and does both on one thread. Nothing outlives its schedule: V8 must not put
 * new objects among the old ones, where they would keep others alive.
 */
const FOR_SHORT_RUNS = [
  "--min-semi-space-size=16",
  "--max-inlined-bytecode-size-cumulative=300",
  "--single-threaded",
  "--no-allocation-site-pretenuring",
];

export interface ExploreOptions extends WantedSearch {
  supervisor: Supervisor;
  signal: AbortSignal;
  onProgress(progress: Progress): void;
}

/**
 * Searches in a process of its own. Then it plays each defect again in a fresh process, and leaves out those that do
 * not happen there.
 * @throws HarnessError when the lock's code keeps the process busy for ever
 */
export async function explore(subject: Subject, options: ExploreOptions): Promise<Explored & { notAgain: string[] }> {
  const { seed, timeMs, schedule, isPartOfRun } = options;
  const { tried, defects, margins, isRenewalKnown } = await inProcess(options, (explorer) =>
    explorer.call("explore", subject, { seed, timeMs, schedule, isPartOfRun }),
  );
  if (defects.length === 0) return { tried, defects, margins, isRenewalKnown, notAgain: [] };
  const again = await inProcess(options, (explorer) =>
    Promise.all(defects.map(({ schedule }) => explorer.call("play", subject, schedule))),
  );
  const isSeenAgain = ({ tag }: Defect, index: number) => again[index]!.includes(tag);
  return {
    tried,
    margins,
    isRenewalKnown,
    defects: defects.filter(isSeenAgain),
    notAgain: defects.filter((defect, index) => !isSeenAgain(defect, index)).map(({ tag }) => tag),
  };
}

async function inProcess<Value>(
  { supervisor, signal, onProgress }: ExploreOptions,
  ask: (explorer: Channel<Explorer, ExplorerListener>) => Promise<Value>,
): Promise<Value> {
  const entry = builtFile("harness/simulation/explore/entry.js");
  const child = spawnOwned(supervisor, process.execPath, [...FOR_SHORT_RUNS, entry], {
    stdio: ["ignore", "ignore", "inherit", "ipc"],
    serialization: "advanced",
  });
  const silent = new HarnessError(
    `The lock kept its process busy for ${SILENT_MS / 1_000} s without a pause. Look for a loop that never awaits, or a promise that never resolves.`,
    { code: "LOCK_NEVER_YIELDS", exitCode: 2 },
  );
  let usedMs: number | undefined = 0;
  let usedAtWordMs = 0;
  const watch = setInterval(async () => {
    usedMs = await processorTimeMs(child.pid!);
    if (usedMs !== undefined && usedMs - usedAtWordMs > SILENT_MS) explorer.close(silent);
  }, LOOK_EVERY_MS);
  const explorer = new Channel<Explorer, ExplorerListener>(childProcessPort(child, "The process that searches"), {
    progress(progress) {
      usedAtWordMs = usedMs ?? 0;
      onProgress(progress);
    },
  });
  const abort = () => explorer.close(signal.reason as Error);
  signal.addEventListener("abort", abort, { once: true });
  try {
    signal.throwIfAborted();
    return await ask(explorer);
  } finally {
    clearInterval(watch);
    signal.removeEventListener("abort", abort);
    child.kill("SIGKILL");
  }
}
