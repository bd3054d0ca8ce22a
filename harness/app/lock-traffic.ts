import { isNamedLock } from "./locks.ts";
import { hasRole } from "./queues.ts";

/** A command that a Redis server executed. */
export interface SeenCommand {
  /** The time by the server's clock, in ms. */
  serverMs: number;
  db: number;
  /** The worker that sent it. 0: another client. */
  worker: number;
  /** True: a script called it. */
  inScript: boolean;
  /** The command and its arguments. */
  words: readonly string[];
}

/** What a command did to a lock. */
export interface LockStep {
  step: "granted" | "refused" | "extended" | "released";
  key: string;
  token: string;
  /** The worker that sent the command. */
  worker: number;
  /** The worker that had the lock before. */
  holder?: number | undefined;
  /** For `released`: whether the script that deleted the lock had read it before. If so, it knew whose lock it was. */
  checked?: boolean;
  /** The new lease, in ms. Absent: the lock has no TTL, or it has ended. */
  leaseMs?: number | undefined;
}

interface StandingKey {
  token: string;
  worker: number;
  expiresMs: number;
}

/**
 * Finds locks in the commands of one server. A lock is a key with a TTL that is written only if it does not exist (`SET NX PX`, `SETNX` with
 * `PEXPIRE`, or a SET in a script). The replies are not needed. The server executes one command after the other, so its keys are known.
 */
export function createLockReader(): (command: SeenCommand) => LockStep[] {
  const keys = new Map<string, StandingKey>();
  /** The keys that the current script has read. */
  const readByScript = new Set<string>();
  /** The keys under WATCH, by worker. A transaction fails if such a key has changed. */
  const watched = new Set<string>();

  return ({ serverMs, db, worker, inScript, words: [name = "", ...args] }) => {
    const slot = (key: string) => `${db} ${key}`;
    const standing = (key: string) => {
      const known = keys.get(slot(key));
      return known && known.expiresMs > serverMs ? known : undefined;
    };

    function set({ key, token, leaseMs, ifAbsent }: Written): LockStep[] {
      const held = standing(key);
      if (held && ifAbsent) return [{ step: "refused", key, token, worker, holder: held.worker }];
      // Caches are written with a TTL, too, but without a look at the key.
      const isChecked = ifAbsent || (inScript && leaseMs !== undefined && readByScript.has(slot(key)));
      if (!held && !isChecked && !isNamedLock(key) && !hasRole("recheck", key)) return [];
      keys.set(slot(key), { token, worker, expiresMs: serverMs + (leaseMs ?? Number.POSITIVE_INFINITY) });
      const step = held?.token === token ? "extended" : "granted";
      return [{ step, key, token, worker, holder: held?.worker, leaseMs }];
    }

    function expire(key: string, leaseMs: number): LockStep[] {
      const held = standing(key);
      if (!held) return [];
      held.expiresMs = serverMs + leaseMs;
      return [{ step: "extended", key, token: held.token, worker, holder: held.worker, leaseMs }];
    }

    function remove(key: string): LockStep[] {
      const held = standing(key);
      keys.delete(slot(key));
      const isWatched = watched.delete(`${worker} ${slot(key)}`);
      const checked = isWatched || readByScript.has(slot(key));
      return held ? [{ step: "released", key, token: held.token, worker, holder: held.worker, checked }] : [];
    }

    if (!inScript) readByScript.clear();

    const [key = "", first = "", second = ""] = args;
    switch (name.toUpperCase()) {
      case "SET":
        return set(readSet(args, serverMs));
      case "WATCH":
        for (const each of args) watched.add(`${worker} ${slot(each)}`);
        return [];
      case "INCR":
      case "INCRBY":
      case "DECR":
      case "DECRBY":
        // A counter has no holder.
        keys.delete(slot(key));
        return [];
      case "EXISTS":
      case "GET":
        if (inScript) readByScript.add(slot(key));
        return [];
      case "SETNX":
        return set({ key, token: first, ifAbsent: true });
      case "SETEX":
        return set({ key, token: second, leaseMs: Number(first) * 1000, ifAbsent: false });
      case "PSETEX":
        return set({ key, token: second, leaseMs: Number(first), ifAbsent: false });
      case "EXPIRE":
        return expire(key, Number(first) * 1000);
      case "PEXPIRE":
        return expire(key, Number(first));
      case "EXPIREAT":
        return expire(key, Number(first) * 1000 - serverMs);
      case "PEXPIREAT":
        return expire(key, Number(first) - serverMs);
      case "DEL":
      case "UNLINK":
        return args.flatMap(remove);
      case "DELEX":
      case "DELIFEQ": {
        const token = name.toUpperCase() === "DELIFEQ" ? first : first.toUpperCase() === "IFEQ" ? second : undefined;
        if (token === undefined) return remove(key);
        return standing(key)?.token === token ? remove(key).map((step) => ({ ...step, checked: true })) : [];
      }
      case "GETDEL":
        return remove(key);
      case "FLUSHALL":
      case "FLUSHDB":
        keys.clear();
        return [];
      default:
        return [];
    }
  };
}

interface Written {
  key: string;
  token: string;
  leaseMs?: number | undefined;
  ifAbsent: boolean;
}

function readSet([key = "", token = "", ...options]: readonly string[], serverMs: number): Written {
  const upper = options.map((option) => option.toUpperCase());
  const numberAfter = (word: string) => {
    const at = upper.indexOf(word);
    return at < 0 ? undefined : Number(options[at + 1]);
  };
  const [ex, px, exat, pxat] = ["EX", "PX", "EXAT", "PXAT"].map(numberAfter);
  const untilMs = pxat ?? (exat === undefined ? undefined : exat * 1000);
  const leaseMs =
    px ?? (ex === undefined ? undefined : ex * 1000) ?? (untilMs === undefined ? undefined : untilMs - serverMs);
  return { key, token, leaseMs, ifAbsent: upper.includes("NX") };
}
