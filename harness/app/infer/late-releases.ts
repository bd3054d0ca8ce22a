// Finds the commands by which a worker gives back a lock whose lease has ended. They change nothing in Redis, so a replay of the keys misses them.
import type { CommandDetail } from "../../contracts/history.ts";
import { keyChangeOf } from "../../history/key-changes.ts";
import type { LockStep } from "../../program/record/activity.ts";
import { isScript } from "../../redis/commands.ts";
import { isNamedLock } from "./locks.ts";
import { sha1 } from "./script-names.ts";

interface Lease {
  token: string;
  /** By the clock of the server. */
  endMs: number;
  /** The script that granted it. A second call of that script asks for the lock again. */
  script: string | undefined;
}

/** Keys that are meant to expire are never given back, so the oldest are forgotten. */
const MAX_KEYS = 10_000;
const MAX_LEASES_OF_KEY = 100;

/** A random token, unlike `1`, a time or a cached document. */
const isRandomToken = (token: string): boolean => /^(?=.*\d)(?=.*[a-f])[\w:.+/=-]{8,}$/.test(token);

export class LateReleases {
  /** The leases that each worker has not given back, for each key. A worker with several jobs at once may have several. */
  private readonly open = new Map<string, Lease[]>();
  private readonly deletingScripts = new Set<string>();
  /** The hash or name of the script that the server runs now. */
  private script: string | undefined;

  /**
   * Must be given each command in the server's order.
   * @param step what the command did to a lock
   */
  read(command: CommandDetail, step: LockStep | undefined): LockStep | undefined {
    const { physicalKey: key, worker = 0, db, serverMs, client } = command;
    if (client !== "lua") this.noteScript(command);
    const ended = this.open.get(`${worker} ${db} ${key}`)?.filter(({ endMs }) => endMs < serverMs) ?? [];
    if (step) this.noteStep(command, step);
    // A worker that deletes a newer lock of its own may mean that one.
    if (worker === 0 || client === "lua" || step?.holder === worker) return undefined;

    const lease = ended.findLast((one) => this.givesBack(command, one));
    if (lease) {
      this.forget(`${worker} ${db} ${key}`, lease.token);
      return { step: "too late", key, token: lease.token, worker, checked: command.args.includes(lease.token) };
    }
    // A client that compares the token itself sends no DEL after this.
    const token = ended.at(-1)?.token ?? "";
    const looks = command.command === "GET" && isNamedLock(key) && isRandomToken(token);
    return looks ? { step: "found expired", key, token, worker } : undefined;
  }

  private noteScript({ command, args: [first = "", second = ""] }: CommandDetail): void {
    const isLoad = command === "SCRIPT" && first.toUpperCase() === "LOAD";
    const source = command === "EVAL" ? first : isLoad ? second : undefined;
    const name = source === undefined ? first.toLowerCase() : sha1(source);
    if (source && /["'](del|unlink)["']/i.test(source)) this.deletingScripts.add(name);
    this.script = isScript(command) ? name : undefined;
  }

  private noteStep({ db, serverMs }: CommandDetail, { step, key, token, worker, holder, leaseMs }: LockStep): void {
    const id = `${step === "granted" ? worker : holder} ${db} ${key}`;
    const endMs = serverMs + (leaseMs ?? Number.POSITIVE_INFINITY);
    if (step === "granted") {
      this.forget(id, token);
      const earlier = this.open.get(id)?.slice(-MAX_LEASES_OF_KEY) ?? [];
      this.open.set(id, [...earlier, { token, endMs, script: this.script }]);
      if (this.open.size > MAX_KEYS) this.open.delete(this.open.keys().next().value!);
    } else if (step === "extended") {
      const lease = this.open.get(id)?.at(-1);
      if (lease) lease.endMs = endMs;
    } else if (step === "released") {
      this.forget(id, token);
      if (this.script) this.deletingScripts.add(this.script);
    }
  }

  private forget(id: string, token: string): void {
    const rest = this.open.get(id)?.filter((lease) => lease.token !== token) ?? [];
    if (rest.length > 0) this.open.set(id, rest);
    else this.open.delete(id);
  }

  private givesBack(command: CommandDetail, { token, script }: Lease): boolean {
    if (this.script)
      return this.script !== script && this.deletingScripts.has(this.script) && command.args.includes(token, 2);
    const change = keyChangeOf(command);
    return change.kind === "delete" && (change.ifValue ?? token) === token;
  }
}
