import { spawnSync } from "node:child_process";
import { rmSync } from "node:fs";
import type { Supervisor } from "../core/supervisor/parent.ts";
import { trySignal } from "../core/supervisor/process-identity.ts";

/** What must not outlive the test. */
export interface Owned {
  pids: number[];
  folders: string[];
}

/** Kills the servers and removes their folders. */
export function removeOwned({ pids, folders }: Owned): void {
  for (const pid of pids) {
    trySignal(pid, "SIGKILL");
  }
  for (const folder of folders) rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
}

/**
 * The host outlives the test, and so it can be the supervisor of its servers itself. This saves the start of another
 * process.
 */
export class Owner implements Omit<Supervisor, "execa"> {
  readonly runId = `test-${process.pid}`;
  readonly pid = process.pid;
  readonly childEnv = {};
  readonly lost = new Promise<Error>(() => {});
  readonly #pids = new Set<number>();
  readonly #folders = new Set<string>();
  readonly #commands = new Set<readonly string[]>();
  readonly #onChange: (owned: Owned) => void;

  constructor(onChange: (owned: Owned) => void) {
    this.#onChange = onChange;
  }

  own = (pid: number) => this.#change(() => this.#pids.add(pid));
  disown = (pid: number) => this.#change(() => this.#pids.delete(pid));
  ownFolder = (path: string) => this.#change(() => this.#folders.add(path));
  disownFolder = (path: string) => this.#change(() => this.#folders.delete(path));
  ownCommand = (command: readonly string[]) => void this.#commands.add(command);
  disownCommand = (command: readonly string[]) => void this.#commands.delete(command);

  async close() {
    this.cleanUp();
    return { killed: [...this.#pids], removed: [...this.#folders], failed: [] };
  }

  /** Synchronous, so that it can run while the process exits. */
  cleanUp(): void {
    for (const [file = "", ...args] of this.#commands) spawnSync(file, args, { stdio: "ignore", timeout: 15_000 });
    removeOwned(this.#owned);
  }

  get #owned(): Owned {
    return { pids: [...this.#pids], folders: [...this.#folders] };
  }

  #change(change: () => void): void {
    change();
    this.#onChange(this.#owned);
  }
}
