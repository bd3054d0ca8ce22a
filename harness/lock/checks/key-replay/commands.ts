import type { CommandDetail, HistoryEvent } from "../../../contracts/history.ts";
import { type KeyChange, keyChangeOf, valuesOf } from "../redis-commands.ts";
import { isSameToken, type ValueOwners } from "../value-owners.ts";
import { Guards } from "./guards.ts";
import { type KnownKeys, keyIdOf, type StoredKey, UNSURE_MS } from "./known-keys.ts";

/** A command that changed a stored key without looking whose key it was. */
export interface Interference {
  stored: StoredKey;
  kind: "deleted" | "extended" | "replaced";
  event: HistoryEvent;
  /** Whose token the command had. */
  token: "none" | "another's" | "the owner's";
  /**
   * Who sent the command: the connection that had written the key, or another one? Absent where a script did one of the two.
   */
  sender: "owner" | "another" | undefined;
}

/** One command of the trace, and the key that it is about. */
interface Step {
  event: HistoryEvent;
  command: CommandDetail;
  keyId: string;
}

type Change<Kind> = Extract<KeyChange, { kind: Kind }>;

/**
 * Applies commands to the known keys. It answers three questions for each command:
 *
 * 1. Was the key still there? (`keyFoundBy`)
 * 2. What did the command do to it? (`write`, `changeTtl`, `delete`)
 * 3. Did the sender look whose key it was? (`noteInterference`)
 */
export class CommandReplay {
  // `ServerKeys` describes these three results.
  readonly interferences: Interference[] = [];
  readonly doubts: HistoryEvent[] = [];
  readonly takenKeyIds = new Set<string>();

  private readonly keys: KnownKeys;
  private readonly owners: ValueOwners;
  /** The nodes that the trace has shown so far. */
  private readonly nodes: ReadonlySet<number>;
  private readonly guards = new Guards();
  /** Every value that was written so far, and every token that belongs to one of them. */
  private readonly tokens = new Set<string>();
  /** The last stored key that each connection wrote under each name, by `writerIdOf`. */
  private readonly lastOfWriter = new Map<string, StoredKey>();
  /** The connections (`writerIdOf`) whose earlier key was not deleted. A late release of that key may still come. */
  private readonly mayReleaseLate = new Set<string>();

  constructor(keys: KnownKeys, owners: ValueOwners, nodes: ReadonlySet<number>) {
    this.keys = keys;
    this.owners = owners;
    this.nodes = nodes;
  }

  apply(event: HistoryEvent, command: CommandDetail): void {
    this.guards.follow(command);
    const change = keyChangeOf(command);
    if (change === undefined) this.keys.markUnknown(keyIdOf(command));
    else if (change.kind === "flush") this.keys.applyFlush(event, command);
    else if (change.kind !== "none") this.changeKey({ event, command, keyId: keyIdOf(command) }, change);
  }

  private changeKey(step: Step, change: Change<"write" | "expire" | "delete">): void {
    const { command, keyId } = step;
    if (!this.keys.isKnown(command.node, keyId)) {
      if (!this.hasSureResult(step, change)) return;
      this.keys.markKnown(command.node, keyId);
    }
    if (change.kind === "write") this.write(step, change);
    else if (change.kind === "expire") this.changeTtl(step, change);
    else this.delete(step, change);
  }

  /** Is the state of the key after the command known, whatever it was before? */
  private hasSureResult({ event }: Step, change: Change<"write" | "expire" | "delete">): boolean {
    if (change.kind === "expire" || change.ifValue !== undefined) return false;
    if (change.kind === "delete" || change.onlyIf === "any") return true;
    return change.onlyIf === "absent" && this.owners.wasGrantedBy(event, change.value);
  }

  // 1. Was the key still there?

  /** The key that was there when the command was carried out. A key that was gone by then ends here. */
  private keyFoundBy(step: Step, change: KeyChange): StoredKey | undefined {
    const stored = this.keys.get(step.keyId);
    if (!stored || !this.wasGone(step, change, stored)) return stored;
    this.keys.expire(step.keyId, step.event);
    return undefined;
  }

  private wasGone({ event, command }: Step, change: KeyChange, stored: StoredKey): boolean {
    // A script that calls EXISTS, and then writes another token, has found no key.
    if (change.kind === "write" && this.guards.scriptHasTested(command) && !carries(command, stored)) return true;

    // In most cases the clock of the server decides.
    const leftMs = stored.expiresServerMs - command.serverMs;
    // Redis refuses a write whose TTL is not a number.
    if (Number.isNaN(leftMs)) return true;
    if (leftMs > UNSURE_MS && !stored.doubtful) return false;
    if (leftMs < -UNSURE_MS || (leftMs <= 0 && stored.end?.how === "expired")) return true;

    // The key is doubtful, or it expires just now. So the command itself must show what it found.
    if (this.guards.scriptHasRead(command) && carries(command, stored)) return false;
    if (change.kind === "write") return this.tookFreeKey(event, change, stored);
    if (leftMs <= 0) return true;
    // A script that acts with the token of another hold has found the key of that hold.
    const isForOtherHold = command.client === "lua" && !carries(command, stored);
    if (isForOtherHold && leftMs > UNSURE_MS) this.doubts.push(event);
    return isForOtherHold;
  }

  private tookFreeKey(event: HistoryEvent, { onlyIf, value }: Change<"write">, before: StoredKey): boolean {
    // A write without a condition may be part of a script that has looked first, and found no key.
    if (onlyIf === "any") return true;
    // Where values do not have the tokens, every try during a granted call seems to be granted. The first one took the key.
    const isLaterTry = !this.owners.writesTokens && this.owners.tokenOf(event, value) === before.token;
    return !isLaterTry && this.owners.wasGrantedBy(event, value);
  }

  // 2. What did the command do to the key?

  private write(step: Step, change: Change<"write">): void {
    const { event, command, keyId } = step;
    const { keys, guards, owners } = this;
    const before = keys.get(keyId);
    if (
      before &&
      isNearExpiry(command, before) &&
      change.onlyIf === "absent" &&
      owners.hasSeveralPossibleWriters(event)
    ) {
      // Several workers ask while the key expires. The trace does not show which of them gets it.
      keys.expire(keyId, event);
      keys.markUnknown(keyId);
      return;
    }
    const found = this.keyFoundBy(step, change);
    if (!isConditionMet(change, found)) return;

    if (change.onlyIf === "absent" || guards.scriptHasTested(command) || guards.isGuarded(command))
      this.takenKeyIds.add(keyId);
    const holdToken = owners.tokenOf(event, change.value);
    const token = holdToken ?? change.value;
    this.tokens.add(change.value).add(token);
    const ttlMs = change.keepsTtl && found ? found.ttlMs : change.ttlMs;

    if (!found) {
      this.create(step, change, {
        token,
        ttlMs,
        doubtful: before !== undefined && this.mayHaveStayed(command, before),
      });
    } else if (found.value === change.value || this.isNewValueOfOwner(step, found, holdToken)) {
      this.renew(step, change, found, ttlMs);
    } else {
      this.noteInterference(step, found, "replaced");
      keys.end(keyId, event, "replaced");
      this.create(step, change, { token, ttlMs, doubtful: false });
    }
  }

  /** A key that counts as gone may have been there still. Then the write took nothing, and the grant came from a later try or from other nodes. */
  private mayHaveStayed(command: CommandDetail, before: StoredKey): boolean {
    return (
      isNearExpiry(command, before) ||
      (before.doubtful && before.expiresServerMs > command.serverMs && this.nodes.size > 1)
    );
  }

  /**
   * The value may contain the end of the lease. Then the owner writes a new value when it renews. But it may also write the token of the
   * next holder, and so hand the lock over.
   */
  private isNewValueOfOwner({ event, command }: Step, stored: StoredKey, holdToken: string | undefined): boolean {
    const isHandedOver =
      (holdToken !== undefined && holdToken !== stored.token) || this.owners.areOfDifferentWorkers(event, stored.set);
    return carries(command, stored) && !isHandedOver;
  }

  private renew(step: Step, change: Change<"write">, stored: StoredKey, ttlMs: number | null): void {
    if (change.ifValue === undefined && !this.guards.isGuarded(step.command)) {
      this.interferences.push({ stored, kind: "extended", event: step.event, token: "the owner's", sender: "owner" });
    }
    stored.value = change.value;
    stored.leaseEndMs = change.leaseEndMs;
    giveTtl(step, stored, ttlMs);
  }

  private create(
    step: Step,
    { value, leaseEndMs }: Change<"write">,
    { token, ttlMs, doubtful }: Pick<StoredKey, "token" | "ttlMs" | "doubtful">,
  ): void {
    const { event, command, keyId } = step;
    const stored: StoredKey = {
      node: command.node,
      key: event.key ?? command.physicalKey,
      value,
      token,
      set: event,
      extensions: [],
      ttlMs,
      expiresServerMs: expiryMs(command, ttlMs),
      lastSeen: event,
      leaseEndMs,
      doubtful,
    };
    this.keys.add(keyId, stored);
    this.guards.noteWrite(stored);
    this.noteWriter(writerIdOf(step), stored);
  }

  private changeTtl(step: Step, change: Change<"expire">): void {
    const stored = this.keyFoundBy(step, change);
    if (!stored) return;
    // A TTL that only a key without one gets never makes a lease longer. So anybody may send it.
    if (change.onlyFirst) {
      if (stored.ttlMs === null) giveTtl(step, stored, change.ttlMs);
      return;
    }
    this.noteInterference(step, stored, "extended");
    if (change.ttlMs === null || change.ttlMs > 0) giveTtl(step, stored, change.ttlMs);
    else this.keys.end(step.keyId, step.event, "deleted");
  }

  private delete(step: Step, change: Change<"delete">): void {
    const stored = this.keyFoundBy(step, change);
    if (!stored || (change.ifValue !== undefined && change.ifValue !== stored.value)) return;
    this.noteInterference(step, stored, "deleted");
    this.keys.end(step.keyId, step.event, "deleted");
  }

  // 3. Did the sender look whose key it was?

  private noteInterference(step: Step, stored: StoredKey, kind: Interference["kind"]): void {
    const { event, command } = step;
    if (command.client === "fault" || carries(command, stored)) return;
    // A script may first write a placeholder, and then the value.
    if (this.guards.scriptHasWritten(stored)) return;
    if (stored.doubtful) {
      this.doubts.push(event);
      return;
    }
    if (this.guards.isWatched(command)) return;
    const token = textsOf(command).some((text) => this.tokens.has(text)) ? "another's" : "none";
    // Reading does not excuse a script with another's token. It has compared the token with the wrong value, or with none.
    if (token === "none" && this.guards.scriptHasRead(command)) return;
    this.interferences.push({ stored, kind, event, token, sender: this.senderOf(step, stored) });
  }

  /** If an earlier key of the same connection expired, the command may be its late release. Then the sender is unknown. */
  private senderOf(step: Step, { set }: StoredKey): Interference["sender"] {
    const [writer, sender] = [set.detail?.client, step.command.client];
    if (writer === "lua" || sender === "lua") return undefined;
    if (writer !== sender) return "another";
    return this.mayReleaseLate.has(writerIdOf(step)) ? undefined : "owner";
  }

  private noteWriter(writerId: string, stored: StoredKey): void {
    const before = this.lastOfWriter.get(writerId);
    // Only a lock that was granted is released. A key that was written for no hold gets no late release.
    const wasGranted = before && this.owners.tokenOf(before.set, before.value) !== undefined;
    if (wasGranted && before.end?.how !== "deleted") this.mayReleaseLate.add(writerId);
    this.lastOfWriter.set(writerId, stored);
  }
}

/** Does the condition of a write hold, such as NX or XX? */
function isConditionMet({ onlyIf, ifValue }: Change<"write">, found: StoredKey | undefined): boolean {
  if (ifValue !== undefined && ifValue !== found?.value) return false;
  return onlyIf === "any" || onlyIf === (found ? "present" : "absent");
}

function giveTtl({ event, command }: Step, stored: StoredKey, ttlMs: number | null): void {
  if (command.client !== "fault") stored.extensions.push(event);
  stored.lastSeen = event;
  delete stored.end;
  stored.ttlMs = ttlMs;
  stored.expiresServerMs = expiryMs(command, ttlMs);
}

const expiryMs = ({ serverMs }: CommandDetail, ttlMs: number | null): number =>
  serverMs + (ttlMs ?? Number.POSITIVE_INFINITY);

/** Is the expiry of the key so close to the command that their order is not known? */
const isNearExpiry = ({ serverMs }: CommandDetail, { expiresServerMs }: StoredKey): boolean =>
  Math.abs(expiresServerMs - serverMs) <= UNSURE_MS;

/** Identifies one connection that writes one key. */
const writerIdOf = ({ keyId, command }: Step): string => `${keyId} ${command.client}`;

/** Does the command, or the script that sent it, have the token or the value of this key among its arguments? */
export function carries(command: CommandDetail, { value, token }: Pick<StoredKey, "value" | "token">): boolean {
  return textsOf(command).some((text) => isSameToken(text, value) || isSameToken(text, token));
}

/** The arguments of a command and of the script that sent it, without the key. */
function textsOf({ command, args, scriptArgs = [], physicalKey }: CommandDetail): string[] {
  return [...valuesOf({ command, args }), ...scriptArgs].filter((text) => text !== physicalKey);
}
