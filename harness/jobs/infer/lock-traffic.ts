import type { CommandDetail } from "../../contracts/history.ts";
import { type KeyChange, keyChangeOf } from "../../history/key-changes.ts";
import { findLastKeyChange, KeyspaceReplayer } from "../../history/keys.ts";
import type { CommandEvent } from "../../history/trace-events.ts";
import { findKeys } from "../../redis/commands.ts";
import { hasRole } from "../../service/queues/queues.ts";
import type { LockStep } from "../../service/record/activity.ts";
import { LateReleaseDetector } from "./late-releases.ts";
import { hasLockLikeName } from "./locks.ts";

export interface SeenCommand {
  serverMs: number;
  db: number;
  /** The worker that sent the command, or 0 for any other client. */
  worker: number;
  /** The client's address, or `lua` if a script sent the command. */
  client: string;
  words: readonly string[];
}

/**
 * Returns a function that detects lock operations in a server's command stream. A lock is a key with a TTL that is
 * written only if absent (`SET NX PX`, `SETNX` with `PEXPIRE`, or SET in a script). Replies are not needed, because
 * replaying the commands in order gives each key's state.
 */
export function createLockOperationDetector(): (command: SeenCommand) => LockStep[] {
  const replay = new KeyspaceReplayer(1);
  const lateReleases = new LateReleaseDetector();
  return ({ words: [name = "", ...args], ...seen }) => {
    const command = name.toUpperCase();
    const keys = findKeys(command, args);
    return (keys.length > 0 ? keys : [""]).flatMap((physicalKey) => {
      const detail: CommandDetail = { kind: "command", node: 1, timeErrorNs: 0, command, args, physicalKey, ...seen };
      const step = readLockOperation(replay, detail);
      return [step, lateReleases.read(detail, step)].filter((one) => one !== undefined);
    });
  };
}

/**
 * Works out whether a Redis command acquired, extended or released a lock, by applying it to a model of the key and
 * comparing before and after.
 */
function readLockOperation(replay: KeyspaceReplayer, detail: CommandDetail): LockStep | undefined {
  const { physicalKey: key, worker = 0, serverMs } = detail;
  const change = keyChangeOf(detail);
  const held = replay.findString(detail);
  // Do not apply writes of ordinary keys to our in-memory model of Redis, because the model would then hold a copy of
  // all the program's data.
  const mayStore = !["read", "none", "delete", "flush"].includes(change.kind);
  if (mayStore && !held && !isAcquireAttempt(change, detail, replay)) return undefined;

  const [token, holder] = [held?.value ?? "", held?.written.worker];
  const event = { op: "trace", detail } as CommandEvent;
  replay.apply(event, serverMs * 1e6);

  if (held?.end?.how === "deleted")
    return { step: "released", key, token, worker, holder, checked: held.end.by!.isChecked };
  const entry = replay.findString(detail);
  if (!entry) return undefined;
  const last = findLastKeyChange(entry);
  if (last.event === event) {
    const step = held && entry.value === token ? "extended" : "granted";
    return { step, key, token: entry.value, worker, holder, leaseMs: last.ttlMs ?? undefined };
  }
  if (change.kind !== "write" || change.onlyIf !== "absent") return undefined;
  return { step: "refused", key, token: change.members[0]![1], worker, holder };
}

function isAcquireAttempt(change: KeyChange, detail: CommandDetail, replay: KeyspaceReplayer): boolean {
  if (change.kind !== "write" || change.type !== "string") return false;
  const { client, physicalKey } = detail;
  // A script that checks a key before it sets it with a TTL takes a lock. A cache write has no such check.
  const hasReadKey = client === "lua" && typeof change.ttlMs === "number" && replay.isGuarded(detail);
  return change.onlyIf === "absent" || hasReadKey || hasLockLikeName(physicalKey) || hasRole("recheck", physicalKey);
}
