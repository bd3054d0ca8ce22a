// Tracks the flags and counters that are written without a TTL. If a dead worker leaves one behind, it can block work
// forever.
import { type KeyChange, keyChangeOf } from "../../history/key-changes.ts";
import { findKeys, keyPattern } from "../../redis/commands.ts";
import { hasRole } from "../../service/queues/queues.ts";
import type { PersistentKey } from "../../service/record/events.ts";
import type { SeenCommand } from "./lock-traffic.ts";

type KeyWrite = Pick<PersistentKey, "command" | "worker" | "incarnation" | "writtenNs">;

interface KeyState {
  /** The key's writes that have not been undone, oldest first. For a counter, each increment is one write. */
  writes: KeyWrite[];
  /**
   * When the key expires, or 0 if it has no TTL. An increment before that time keeps the TTL, so it cannot leave a
   * permanent key.
   */
  expiresNs: number;
  askedNs?: number;
  wasRefused?: boolean;
}

const MAX_TRACKED_KEYS = 10_000;
const MAX_TRACKED_WRITES_PER_KEY = 100;

/**
 * Infers from commands which keys have no TTL. Callers must confirm the result with Redis, because commands do not
 * reveal restarts or rejected writes.
 */
export class PersistentKeys {
  /**
   * The patterns of keys that are evidently meant to be temporary, because the program also deletes, decrements or
   * expires them.
   */
  readonly temporary = new Set<string>();
  private readonly states = new Map<string, KeyState>();

  note({ words: [name = "", ...args], worker, serverMs }: SeenCommand, incarnation: number, atNs: number): void {
    const command = name.toUpperCase();
    const change = keyChangeOf({ command, args, serverMs });
    if (change.kind === "none" || change.kind === "unknown") return;
    const countsDown = change.kind === "count" && command.startsWith("DECR") !== Number(args[1]) < 0;
    for (const key of findKeys(command, args).filter((one) => !hasRole("owns", one))) {
      const write = { command, worker, incarnation, writtenNs: atNs };
      if (countsDown) this.countDown(key, write);
      else this.apply(key, change, write);
    }
  }

  /** The keys without a TTL that were accessed again after they were written, most recently accessed first. */
  list(): PersistentKey[] {
    return [...this.states]
      .flatMap(([key, { writes, askedNs = 0, wasRefused = false }]) =>
        writes[0] && askedNs > writes[0].writtenNs ? { key, ...writes[0], askedNs, wasRefused } : [],
      )
      .sort((a, b) => b.askedNs - a.askedNs);
  }

  private apply(key: string, change: KeyChange, write: KeyWrite): void {
    const atNs = write.writtenNs;
    const state = this.states.get(key);
    const hasTtl = state !== undefined && state.expiresNs > atNs;
    if (state) state.askedNs = atNs;
    if (change.kind === "delete" && state) this.end(key, 0);
    else if (change.kind === "expire" && state && change.ttlMs !== null) this.end(key, atNs + change.ttlMs * 1e6);
    else if (change.kind === "count" && !hasTtl) {
      if (!state) this.store(key, { writes: [write], expiresNs: 0 });
      else if (state.writes.length < MAX_TRACKED_WRITES_PER_KEY) state.writes.push(write);
    } else if (change.kind === "write" && change.type === "string") {
      if (change.onlyIf === "absent" && state && (hasTtl || state.writes.length > 0)) state.wasRefused = true;
      else if (typeof change.ttlMs === "number") this.end(key, atNs + change.ttlMs * 1e6);
      else this.store(key, { writes: [write], expiresNs: 0 });
    }
  }

  /**
   * Records a counter's decrement by removing the same process's earlier increment. An increment that is never removed
   * identifies a process that died.
   */
  private countDown(key: string, { worker, incarnation }: KeyWrite): void {
    const writes = this.states.get(key)?.writes ?? [];
    const own = writes.findLastIndex((write) => write.worker === worker && write.incarnation === incarnation);
    writes.splice(own, 1);
    this.noteTemporary(key);
  }

  private end(key: string, expiresNs: number): void {
    if (expiresNs === 0) this.states.delete(key);
    else this.store(key, { writes: [], expiresNs });
    this.noteTemporary(key);
  }

  private noteTemporary(key: string): void {
    if (this.temporary.size < MAX_TRACKED_KEYS) this.temporary.add(keyPattern(key));
  }

  private store(key: string, state: KeyState): void {
    this.states.set(key, state);
    if (this.states.size > MAX_TRACKED_KEYS) this.states.delete(this.states.keys().next().value!);
  }
}
