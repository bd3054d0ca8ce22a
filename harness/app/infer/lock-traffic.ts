import type { CommandDetail } from "../../contracts/history.ts";
import { type KeyChange, keyChangeOf } from "../../history/key-changes.ts";
import { lastChangeOf, ServerReplay } from "../../history/keys.ts";
import type { CommandEvent } from "../../history/trace-events.ts";
import { hasRole } from "../../program/queues.ts";
import type { LockStep } from "../../program/record/activity.ts";
import { findKeys } from "../../redis/commands.ts";
import { LateReleases } from "./late-releases.ts";
import { isNamedLock } from "./locks.ts";

export interface SeenCommand {
  /** The time by the server's clock, in ms. */
  serverMs: number;
  db: number;
  /** The worker that sent it. 0: another client. */
  worker: number;
  /** The address of the client. `lua`: a script called it. */
  client: string;
  words: readonly string[];
}

/**
 * Finds locks in the commands of one server. A lock is a key with a TTL that is written only if it does not exist (`SET NX PX`, `SETNX` with
 * `PEXPIRE`, or a SET in a script). The replies are not needed. The server executes one command after the other, so its keys are known.
 */
export function createLockReader(): (command: SeenCommand) => LockStep[] {
  const replay = new ServerReplay(1);
  const lateReleases = new LateReleases();
  return ({ words: [name = "", ...args], ...seen }) => {
    const command = name.toUpperCase();
    const keys = findKeys(command, args);
    return (keys.length > 0 ? keys : [""]).flatMap((physicalKey) => {
      const detail: CommandDetail = { kind: "command", node: 1, timeErrorNs: 0, command, args, physicalKey, ...seen };
      const step = readStep(replay, detail);
      return [step, lateReleases.read(detail, step)].filter((one) => one !== undefined);
    });
  };
}

/** Replays a command on one of its keys, and compares the key before and after. */
function readStep(replay: ServerReplay, detail: CommandDetail): LockStep | undefined {
  const { physicalKey: key, worker = 0, serverMs } = detail;
  const change = keyChangeOf(detail);
  const held = replay.findString(detail);
  // The program's other data stays out of the replay, which would keep a copy of it.
  const mayStore = !["read", "none", "delete", "flush"].includes(change.kind);
  if (mayStore && !held && !asksForLock(change, detail, replay)) return undefined;

  const [token, holder] = [held?.value ?? "", held?.written.worker];
  const event = { op: "trace", detail } as CommandEvent;
  replay.apply(event, serverMs * 1e6);

  if (held?.end?.how === "deleted")
    return { step: "released", key, token, worker, holder, checked: held.end.by!.isChecked };
  const entry = replay.findString(detail);
  if (!entry) return undefined;
  const last = lastChangeOf(entry);
  if (last.event === event) {
    const step = held && entry.value === token ? "extended" : "granted";
    return { step, key, token: entry.value, worker, holder, leaseMs: last.ttlMs ?? undefined };
  }
  if (change.kind !== "write" || change.onlyIf !== "absent") return undefined;
  return { step: "refused", key, token: change.members[0]![1], worker, holder };
}

function asksForLock(change: KeyChange, detail: CommandDetail, replay: ServerReplay): boolean {
  if (change.kind !== "write" || change.type !== "string") return false;
  const { client, physicalKey } = detail;
  // A script that checks a key before it sets it with a TTL takes a lock. A cache write has no such check.
  const hasReadKey = client === "lua" && typeof change.ttlMs === "number" && replay.isGuarded(detail);
  return change.onlyIf === "absent" || hasReadKey || isNamedLock(physicalKey) || hasRole("recheck", physicalKey);
}
