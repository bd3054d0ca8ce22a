// Counts what a lock leaves in the simulated Redis: keys that never expire, their members, subscriptions and scripts.
import type { KeptKeys } from "../../results/leak-schema.ts";
import { NEVER, type StoredEntry, type Value } from "../../simulation/redis/keyspace.ts";
import { estimateBytes } from "../../simulation/redis/memory.ts";
import type { CommandLine, KeyChange } from "../../simulation/redis/model.ts";
import { Stream } from "../../simulation/redis/stream.ts";
import { mean } from "../../statistics/quantiles.ts";
import { createCounterTest, inferKeyTemplates } from "../trace/key-templates.ts";
import type { DirectCalls } from "../virtual/direct-calls.ts";
import { findMostFrequent, type ResourceCount } from "./count.ts";
import { toKeyPattern } from "./key-pattern.ts";

/** A key, with the last command that changed it. */
interface StoredKey {
  db: number;
  key: string;
  entry: StoredEntry;
  command: string;
  changedAtMs: number;
  /** The address of the worker that sent the command. */
  sender: string;
  /** Whether each counter of this key has only ever risen: by field for a hash, and under "" for the whole key. */
  rising: Map<string, boolean>;
  /** How often the key's TTL was renewed since the last count. */
  renewals: number;
}

const COUNTS = /^(H?INCR|DECR)/;
const SETS_TTL = /^P?EXPIRE(AT)?$/;
/** A key that was renewed this often between two counts would live for as long as the calls go on. */
const MIN_RENEWALS = 3;
/** Longer than all idle periods of a test together. */
const CENTURY_MS = 100 * 365 * 86_400_000;

const findPattern = (keys: readonly string[]): string => findMostFrequent(keys.slice(-100).map(toKeyPattern)) ?? "";

const meanBytes = (keys: readonly StoredKey[]): number =>
  Math.round(mean(keys.map(({ key, entry }) => estimateBytes(key, entry.value))) ?? 0);

function countMembers(value: Exclude<Value, string>): number {
  if (value instanceof Stream) return value.entries.length;
  return Array.isArray(value) ? value.length : value.size;
}

/** Watches the first server. A lock on several servers writes the same to each. */
export class StoredItems {
  private readonly calls: DirectCalls;
  private readonly keys = new Map<string, StoredKey>();
  private readonly scripts = { EVAL: new Set<string>(), "SCRIPT LOAD": new Set<string>() };
  /** The commands that have read all keys of the database. */
  readonly scans: string[] = [];
  private readonly isDeclaredCounter: (key: string) => boolean;
  private running: CommandLine | undefined;

  constructor(calls: DirectCalls) {
    this.calls = calls;
    this.isDeclaredCounter = createCounterTest(inferKeyTemplates(calls.callers[0]!.lock) ?? []);
    calls.onCommand = (line) => {
      this.running = line;
      this.noteCommand(line.words);
    };
    calls.servers[0]!.model.onChange = (change) => {
      if ("key" in change) this.noteChange(change);
    };
  }

  count(): ResourceCount[] {
    const suspects = this.listLiveKeys().filter((one) => !this.isCounter(one));
    const leftovers = suspects.filter(({ entry }) => entry.expiresAtMs === NEVER);
    const byWriter = Map.groupBy(leftovers, ({ command, sender }) => `${command} from ${sender}`);
    return [
      ...[...byWriter].map(([writer, keys]) => countKeys(writer, keys)),
      ...[...leftovers, ...suspects.filter(isRenewedCollection)].flatMap(countMembersOf),
      this.countSubscriptions(),
      ...Object.entries(this.scripts).map(([command, scripts]) => countScripts(command, scripts)),
    ];
  }

  /**
   * Lets the collections whose TTL the calls renew survive an idle period, as they would under steady traffic. Their
   * members then count like those of a key without a TTL.
   */
  prolongRenewedKeys(): void {
    const { model, process } = this.calls.servers[0]!;
    const expiresAtMs = process.wallMs() + CENTURY_MS;
    this.running = undefined;
    for (const { db, key, entry } of this.listLiveKeys().filter(isRenewedCollection))
      model.apply([{ db, key, entry: { ...entry, expiresAtMs } }]);
  }

  /** Empties all servers. The lock may not work afterwards. */
  deleteAll(): void {
    this.keys.clear();
    for (const { model } of this.calls.servers) model.startEmpty();
  }

  forgetRenewals(): void {
    for (const stored of this.keys.values()) stored.renewals = 0;
  }

  /** The counters and the keys with a TTL that exist now, if the calls so far left more than a few. */
  listKept(callCount: number): KeptKeys[] {
    const kept = this.listLiveKeys().filter((one) => this.isCounter(one) || one.entry.expiresAtMs !== NEVER);
    return [...Map.groupBy(kept, ({ key }) => toKeyPattern(key))]
      .filter(([, keys]) => keys.length >= callCount / 10)
      .map(([pattern, keys]) => {
        const { entry, changedAtMs } = keys.at(-1)!;
        const ttlMs = entry.expiresAtMs === NEVER ? undefined : entry.expiresAtMs - changedAtMs;
        return { pattern, perCall: keys.length / callCount, bytes: meanBytes(keys), ttlMs };
      });
  }

  /** The number of members of each key without a TTL, by the key's pattern. */
  countMembersByPattern(): Map<string, number> {
    return new Map(
      this.listLiveKeys().flatMap(({ key, entry: { value, expiresAtMs } }) =>
        typeof value === "string" || expiresAtMs !== NEVER ? [] : [[toKeyPattern(key), countMembers(value)]],
      ),
    );
  }

  private noteCommand([name = "", first = "", ...rest]: readonly string[]): void {
    const command = name.toUpperCase();
    if (command === "EVAL") this.scripts.EVAL.add(first);
    if (command === "SCRIPT" && first.toUpperCase() === "LOAD") this.scripts["SCRIPT LOAD"].add(rest[0] ?? "");
    if (command === "KEYS" || (command === "SCAN" && first === "0")) this.scans.push(command);
  }

  private noteChange({ db, key, entry }: KeyChange): void {
    const id = `${db} ${key}`;
    if (!entry) return void this.keys.delete(id);
    const [before, changedAtMs] = [this.keys.get(id), this.calls.servers[0]!.process.wallMs()];
    const { words = [], sender = "" } = this.running ?? {};
    const command = String(words[0]).toUpperCase();
    // A new TTL is no write of a member, so the key keeps the command that filled it.
    if (before && (!this.running || SETS_TTL.test(command))) {
      const renewals = before.renewals + Number(this.running !== undefined);
      return void this.keys.set(id, { ...before, entry, changedAtMs, renewals });
    }
    const { rising = new Map<string, boolean>(), renewals = 0 } = before ?? {};
    const field = command.startsWith("H") ? (words[2] ?? "") : "";
    const goesUp = command.includes("INCR") && !(Number(words.at(-1)) < 0);
    if (COUNTS.test(command)) rising.set(field, goesUp && rising.get(field) !== false);
    else if (command === "HDEL") for (const removed of words.slice(2)) rising.delete(removed);
    this.keys.set(id, { db, key, entry, command, changedAtMs, sender: sender.replace(/:\d+$/, ""), rising, renewals });
  }

  /** Whether a key holds nothing but counters that only rise, as for fencing tokens. They must outlive every lease. */
  private isCounter({ key, entry: { value }, rising }: StoredKey): boolean {
    const fields = value instanceof Map ? [...value.keys()] : [""];
    return fields.every((field) => rising.get(field)) || this.isDeclaredCounter(key);
  }

  private listLiveKeys(): StoredKey[] {
    const nowMs = this.calls.servers[0]!.process.wallMs();
    for (const [id, { entry }] of this.keys) if (entry.expiresAtMs < nowMs) this.keys.delete(id);
    return [...this.keys.values()];
  }

  private countSubscriptions(): ResourceCount {
    const channels = this.calls.servers[0]!.model.listSubscriptions();
    const describe = () => ({ what: "subscriptions" as const, command: `SUBSCRIBE ${findPattern(channels)}` });
    return { id: "subscriptions", resource: "listeners", count: channels.length, describe };
  }
}

const countKeys = (writer: string, keys: readonly StoredKey[]): ResourceCount => ({
  id: `keys of ${writer}`,
  resource: "keys",
  count: keys.length,
  describe: () => ({
    what: "keys",
    command: `${keys[0]!.command} ${findPattern(keys.map(({ key }) => key))}`,
    bytes: meanBytes(keys),
  }),
});

const countScripts = (command: string, scripts: ReadonlySet<string>): ResourceCount => ({
  id: `scripts of ${command}`,
  resource: "keys",
  count: scripts.size,
  describe: () => ({
    what: "scripts",
    command,
    bytes: Math.round(mean([...scripts].map(({ length }) => length)) ?? 0),
  }),
});

const isRenewedCollection = ({ entry, renewals }: StoredKey): boolean =>
  renewals >= MIN_RENEWALS && entry.expiresAtMs !== NEVER && typeof entry.value !== "string";

function countMembersOf({ key, command, entry: { value }, rising }: StoredKey): ResourceCount[] {
  if (typeof value === "string") return [];
  const count = countMembers(value) - [...rising.values()].filter(Boolean).length;
  const describe = () => ({
    what: "members" as const,
    command: `${command} ${toKeyPattern(key)}`,
    bytes: Math.round(estimateBytes(key, value) / count),
  });
  return [{ id: `members of ${key}`, resource: "keys", count, describe }];
}
