import type { CellFault } from "../../results/matrix-schema.ts";
import { type ProcessOwner, startWatchedProcess, type WatchedProcess } from "../../simulation/simulation-process.ts";
import type { Explored, Explorer, ExplorerListener, Progress, WantedSearch } from "./explorer.ts";
import type { Subject } from "./play.ts";
import type { Defect } from "./search.ts";

/** A defect that has happened again in a fresh process. */
export interface ConfirmedDefect extends Defect {
  faults: CellFault[];
}

export interface ExploreOptions extends WantedSearch, ProcessOwner {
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

type ExplorerProcess = WatchedProcess<Explorer>;

function startExplorer(owner: ProcessOwner, { progress, found }: ExplorerListener): ExplorerProcess {
  const listener: ExplorerListener = {
    found,
    progress(at) {
      started.watch(true);
      progress(at);
    },
  };
  const started: ExplorerProcess = startWatchedProcess("harness/lock/explore/entry.js", "inherit", listener, owner);
  return started;
}
