// Finds the commands by which a worker gives back a lock whose lease has ended. They change nothing in Redis, so a replay of the keys misses them.
import type { CommandDetail } from "../../contracts/history.ts";
import { keyChangeOf } from "../../history/key-changes.ts";
import type { LockStep } from "../../program/record/activity.ts";
import { isScript, keyPattern } from "../../redis/commands.ts";
import { isNamedLock } from "./locks.ts";
import { sha1 } from "./script-names.ts";

interface Lease {
  /** 0 if the worker is unknown. `client` then identifies the holder. */
  worker: number;
  client: string;
  token: string;
  /** By the clock of the server. */
  endMs: number;
  /** The script that granted it. A second call of that script asks for the lock again. */
  script: string | undefined;
  wasRead?: boolean;
}

/** Keys that are meant to expire are never given back, so the oldest are forgotten. */
const MAX_KEYS = 10_000;
const MAX_LEASES_OF_KEY = 100;

/** A random token, unlike `1`, a time or a cached document. */
const isRandomToken = (token: string): boolean => /^(?=.*\d)(?=.*[a-f])[\w:.+/=-]{8,}$/.test(token);

export class LateReleases {
  /** The leases of each key that nobody has given back, the oldest first. */
  private readonly open = new Map<string, Lease[]>();
  private readonly deletingScripts = new Set<string>();
  /** The patterns of the locks that are also read for another purpose than a release, such as to see whether they are free. */
  private readonly polled = new Set<string>();
  /** The hash or name of the script that the server runs now. */
  private script: string | undefined;
  /** The connection that sent the present command, or its script. */
  private client = "";

  /**
   * Must be given each command in the server's order.
   * @param step what the command did to a lock
   */
  read(command: CommandDetail, step: LockStep | undefined): LockStep | undefined {
    const { physicalKey: key, worker = 0, db, serverMs, client } = command;
    if (client !== "lua") this.noteRequest(command);
    const id = `${db} ${key}`;
    if (step) this.noteStep(id, step, serverMs);
    const leases = this.open.get(id);
    const own = leases?.filter((one) => one.worker === worker || one.client === client) ?? [];
    const isLockRead = command.command === "GET" && client !== "lua" && isNamedLock(key);
    if (isLockRead) this.noteLockRead(key, own.at(-1));
    if (!leases) return undefined;
    // A key that is incremented is a counter, not a lock.
    if (keyChangeOf(command).kind === "count") this.open.delete(id);
    // If the worker holds the key again, its delete releases the new lease and is not late.
    if (worker === 0 || client === "lua" || step?.holder === worker) return undefined;

    const ended = own.filter((one) => one.endMs < serverMs);
    const lease = ended.findLast((one) => this.givesBack(command, one));
    if (lease) {
      leases.splice(leases.indexOf(lease), 1);
      const { token, worker: holder } = lease;
      return { step: "too late", key, token, worker, holder, checked: command.args.includes(token) };
    }
    // A client that releases with GET and DEL sends no DEL after an expiry, so the GET is the only sign.
    const last = ended.at(-1);
    if (!isLockRead || !last || !isRandomToken(last.token)) return undefined;
    const checked = last === own.at(-1) && !this.polled.has(keyPattern(key));
    return { step: "found expired", key, token: last.token, worker, holder: last.worker, checked };
  }

  /** A release by GET and DEL reads the key once per grant. Any further read means that the key is polled. */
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
      // Nothing tells two leases of one worker apart if they have the same token.
      const others = leases.filter((one) => one.worker !== worker || one.token !== token).slice(-MAX_LEASES_OF_KEY);
      this.open.set(id, [...others, { worker, client: this.client, token, endMs, script: this.script }]);
      if (this.open.size > MAX_KEYS) this.open.delete(this.open.keys().next().value!);
    } else if (leases.length === 0) this.open.delete(id);
  }

  private givesBack(command: CommandDetail, { token, script }: Lease): boolean {
    if (this.script)
      return this.script !== script && this.deletingScripts.has(this.script) && command.args.includes(token, 2);
    const change = keyChangeOf(command);
    return change.kind === "delete" && (change.ifValue ?? token) === token;
  }
}
