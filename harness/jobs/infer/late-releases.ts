// Detects attempts to release a lock after its lease has expired. They change nothing in Redis, so tracking key changes
// alone would miss them.
import type { CommandDetail } from "../../contracts/history.ts";
import { keyChangeOf } from "../../history/key-changes.ts";
import { isScript, keyPattern } from "../../redis/commands.ts";
import type { LockStep } from "../../service/record/activity.ts";
import { hasLockLikeName } from "./locks.ts";
import { sha1 } from "./script-names.ts";

interface Lease {
  /** The worker that holds the lease, or 0 if unknown. `client` then identifies the holder. */
  worker: number;
  client: string;
  token: string;
  /** When the lease expires, by the Redis server's clock. */
  endMs: number;
  /** The Lua script that acquired the lease. Another call of the same script is a new acquire, not a release. */
  script: string | undefined;
  wasRead?: boolean;
  /**
   * Whether the holder has sent a command on the key since it acquired the lease. That command may have been a renewal.
   */
  wasAccessed?: boolean;
}

/**
 * The limit on tracked keys. The oldest are evicted, because keys that are meant to expire are never released and would
 * pile up.
 */
const MAX_TRACKED_KEYS = 10_000;
const MAX_LEASES_PER_KEY = 100;

/** Whether a key's value looks like a random lock token, unlike `1`, a timestamp or a cached document. */
const isRandomToken = (token: string): boolean => /^(?=.*\d)(?=.*[a-f])[\w:.+/=-]{8,}$/.test(token);

export class LateReleaseDetector {
  /** Each key's unreleased leases, oldest first. */
  private readonly open = new Map<string, Lease[]>();
  private readonly deletingScripts = new Set<string>();
  /**
   * The key patterns of locks that workers poll to see whether they are free. A GET of such a key does not indicate a
   * release.
   */
  private readonly polled = new Set<string>();
  /** The hash or name of the Lua script that Redis is currently executing, if any. */
  private script: string | undefined;
  /** The client that sent the current command, or that called the currently running script. */
  private client = "";

  /**
   * Detects whether a Redis command tries to release an expired lock. Call it for every command in order; `step` is the
   * lock change that it made.
   */
  read(command: CommandDetail, step: LockStep | undefined): LockStep | undefined {
    const { physicalKey: key, worker = 0, db, serverMs, client } = command;
    if (client !== "lua") this.noteRequest(command);
    const id = `${db} ${key}`;
    if (step) this.noteStep(id, step, serverMs);
    const leases = this.open.get(id);
    const own = leases?.filter((one) => one.worker === worker || one.client === client) ?? [];
    const isLockRead = command.command === "GET" && client !== "lua" && hasLockLikeName(key);
    if (isLockRead) this.noteLockRead(key, own.at(-1));
    if (!leases) return undefined;
    // A key that is incremented is a counter, not a lock.
    if (keyChangeOf(command).kind === "count") this.open.delete(id);
    // A delete is not a late release if the worker has acquired the lock again in the meantime, because it then
    // releases that new lock.
    if (worker === 0 || client === "lua" || step?.holder === worker) return undefined;

    const ended = own.filter((one) => one.endMs < serverMs);
    const lease = ended.findLast((one) => this.givesBack(command, one));
    if (lease) {
      leases.splice(leases.indexOf(lease), 1);
      const { token, worker: holder, wasAccessed = false } = lease;
      return { step: "too late", key, token, worker, holder, wasAccessed, checked: command.args.includes(token) };
    }
    if (step?.step !== "granted") for (const one of own) one.wasAccessed = true;
    // Treat a GET after the expiry as a release attempt. A client that releases with GET and DEL sends no DEL once its
    // token is gone.
    const last = ended.at(-1);
    if (!isLockRead || !last || !isRandomToken(last.token)) return undefined;
    const checked = last === own.at(-1) && !this.polled.has(keyPattern(key));
    return { step: "found expired", key, token: last.token, worker, holder: last.worker, checked };
  }

  /**
   * Records a GET of a lock's key. Releasing with GET and then DEL reads the key once per acquisition, so any further
   * GET means that workers poll the lock.
   */
  private noteLockRead(key: string, own: Lease | undefined): void {
    if (own && !own.wasRead) own.wasRead = true;
    else this.polled.add(keyPattern(key));
  }

  private noteRequest({ client, command, args: [first = "", second = ""] }: CommandDetail): void {
    const isLoad = command === "SCRIPT" && first.toUpperCase() === "LOAD";
    const source = command === "EVAL" ? first : isLoad ? second : undefined;
    const name = source === undefined ? first.toLowerCase() : sha1(source);
    if (source && /["'](del|unlink)["']/i.test(source)) this.deletingScripts.add(name);
    this.script = isScript(command) ? name : undefined;
    this.client = client;
  }

  private noteStep(id: string, { step, token, worker, holder, leaseMs }: LockStep, serverMs: number): void {
    const leases = this.open.get(id) ?? [];
    const endMs = serverMs + (leaseMs ?? Number.POSITIVE_INFINITY);
    const isOverwritten = step === "granted" && holder !== undefined;
    if (step === "released" || isOverwritten) leases.pop();
    if (step === "released" && this.script) this.deletingScripts.add(this.script);
    if (step === "extended" && leases.length > 0) leases.at(-1)!.endMs = endMs;
    if (step === "granted") {
      // If the worker reuses a token, forget its earlier acquisitions with that token, because a later release could
      // not be attributed to one of them.
      const others = leases.filter((one) => one.worker !== worker || one.token !== token).slice(-MAX_LEASES_PER_KEY);
      this.open.set(id, [...others, { worker, client: this.client, token, endMs, script: this.script }]);
      if (this.open.size > MAX_TRACKED_KEYS) this.open.delete(this.open.keys().next().value!);
    } else if (leases.length === 0) this.open.delete(id);
  }

  private givesBack(command: CommandDetail, { token, script }: Lease): boolean {
    if (this.script)
      return this.script !== script && this.deletingScripts.has(this.script) && command.args.includes(token, 2);
    const change = keyChangeOf(command);
    return change.kind === "delete" && (change.ifValue ?? token) === token;
  }
}
