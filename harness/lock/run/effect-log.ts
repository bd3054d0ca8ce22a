import { Redis } from "ioredis";
import type { EffectOutcome, Witness } from "../../contracts/job.ts";
import type { LockNode } from "../../contracts/lock-adapter.ts";

/**
 * One side effect that a job performed, as recorded in the effect log. Two entries from different executions of a job
 * reveal a duplicate.
 */
export interface EffectLogEntry extends EffectOwner {
  effect: string;
  outcome: "accepted" | "fenced" | "would-refuse";
  /** The name of the shared document, if the effect is a write. */
  document?: string;
  value?: number | undefined;
  /** The document's version after this write. Absent if the write was rejected. */
  version?: number | undefined;
  /** The document version that the execution last read before writing. */
  readVersion?: number | undefined;
}

/** Lets the orchestrator read and clear the effect log, the Redis stream in which jobs record their side effects. */
export interface EffectLogReader {
  /** Clears the effect log. Called before each round. */
  empty(): Promise<void>;
  /** Reads all recorded effects, oldest first. */
  entries(): Promise<EffectLogEntry[]>;
  close(): void;
}

/** The page size for reading the effect log's stream. */
const PAGE = 5_000;

export function readEffectLog({ host, port, db, password }: LockNode): EffectLogReader {
  const client = new Redis({ host, port, db, password, maxRetriesPerRequest: null });
  client.on("error", () => {});
  return {
    async empty() {
      await client.flushdb();
    },
    async entries() {
      const entries: EffectLogEntry[] = [];
      for (let after = "-"; ;) {
        const page = await client.xrange(effectLogKeys.log, after, "+", "COUNT", PAGE);
        for (const [, fields] of page) entries.push(parseEntry(fields));
        if (page.length < PAGE) return entries;
        after = `(${page.at(-1)?.[0]}`;
      }
    },
    close() {
      client.disconnect();
    },
  };
}

function parseEntry(fields: readonly string[]): EffectLogEntry {
  const values: Record<string, string> = {};
  for (let index = 0; index + 1 < fields.length; index += 2) values[fields[index]!] = fields[index + 1]!;
  const { execution = "", effect = "", job = "", key = "", document = "", outcome } = values;
  const number = (name: string) => (values[name] ? Number(values[name]) : undefined);
  const entry = {
    execution,
    effect,
    job,
    key,
    fencingToken: number("fencingToken"),
    outcome: outcome as EffectLogEntry["outcome"],
  };
  if (document === "") return entry;
  return { ...entry, document, value: number("value"), version: number("version"), readVersion: number("readVersion") };
}

/** Identifies the job execution that performed a side effect. */
interface EffectOwner {
  job: string;
  key: string;
  execution: string;
  fencingToken?: number | undefined;
}

export interface EffectLogClient {
  /** Returns the interface through which one execution of a job records its side effects. */
  forExecution(owner: EffectOwner): Witness;
  close(): void;
}

/**
 * The Lua script that records a job's side effect. It is idempotent: a resent effect gets the same `accepted` as the
 * first time. KEYS: log, seen, document.
 * ARGV: execution, effect, job, key, fencing token or "", mode, value, document name, version that the execution read
 * or "". Modes: `record` only logs; `write` also sets a shared document; `fenced` rejects the write if its token is
 * below the highest so far; `unfenced` makes the same comparison, but accepts the write.
 * Returns {first, accepted}.
 */
const EFFECT = `
local execution, effect, job, key, token, mode, value, document, readVersion = unpack(ARGV)
local seen = redis.call("HGET", KEYS[2], execution .. "\\n" .. effect)
if seen then return {0, seen == "fenced" and 0 or 1} end
local outcome = "accepted"
if mode == "fenced" or mode == "unfenced" then
  local highest = tonumber(redis.call("HGET", KEYS[3], "highest") or "-1")
  if tonumber(token) < highest then
    outcome = mode == "fenced" and "fenced" or "would-refuse"
  else
    redis.call("HSET", KEYS[3], "highest", token)
  end
end
redis.call("HSET", KEYS[2], execution .. "\\n" .. effect, outcome)
local version = ""
if mode ~= "record" and outcome ~= "fenced" then
  redis.call("HSET", KEYS[3], "value", value)
  version = redis.call("HINCRBY", KEYS[3], "version", 1)
end
redis.call("XADD", KEYS[1], "*", "execution", execution, "effect", effect, "job", job, "key", key,
  "fencingToken", token, "outcome", outcome, "value", value, "document", document, "version", version,
  "readVersion", readVersion)
return {1, outcome == "fenced" and 0 or 1}`;

interface EffectClient extends Redis {
  effect(...args: (string | number)[]): Promise<[first: number, accepted: number]>;
}

/** Connects to the effect log directly, so that no fault affects the connection. */
export function connectEffectLog(node: LockNode, { enforceFencing }: { enforceFencing: boolean }): EffectLogClient {
  const client = new Redis({
    host: node.host,
    port: node.port,
    db: node.db,
    password: node.password,
    maxRetriesPerRequest: null,
    scripts: { effect: { lua: EFFECT, numberOfKeys: 3 } },
  }) as EffectClient;
  client.on("error", () => {});

  return {
    forExecution(owner) {
      /** The version of each document that this execution last read. */
      const readVersions = new Map<string, number>();
      const apply = async (
        effect: string,
        mode: "record" | "write" | "fenced" | "unfenced",
        {
          document = "",
          value = 0,
          token = owner.fencingToken,
        }: { document?: string; value?: number; token?: number | undefined } = {},
      ): Promise<EffectOutcome> => {
        const keys = [effectLogKeys.log, effectLogKeys.seen, effectLogKeys.document(document)];
        const [first, accepted] = await client.effect(
          ...keys,
          owner.execution,
          effect,
          owner.job,
          owner.key,
          token ?? "",
          mode,
          value,
          document,
          readVersions.get(document) ?? "",
        );
        return { first: first === 1, accepted: accepted === 1 };
      };
      return {
        record: (effect) => apply(effect, "record"),
        async read(document) {
          const [value, version] = await client.hmget(effectLogKeys.document(document), "value", "version");
          readVersions.set(document, Number(version ?? 0));
          return { value: Number(value ?? 0), version: Number(version ?? 0) };
        },
        write: (document, value) => apply(`write ${document}`, "write", { document, value }),
        writeFenced: (document, value, token) =>
          apply(`write ${document}`, enforceFencing ? "fenced" : "unfenced", { document, value, token }),
      };
    },
    close() {
      client.disconnect();
    },
  };
}

/**
 * The Redis keys in which jobs record their side effects. Their database holds nothing else, and is flushed before each
 * round.
 */
const effectLogKeys = {
  /** Stream: one entry per effect, in the order in which they reached the effect log. */
  log: "witness:log",
  /** A Redis hash from each recorded side effect to its outcome, so that a resent effect is not logged twice. */
  seen: "witness:seen",
  /**
   * The Redis hash that stores a document which jobs write to: its value, its version and the highest fencing token
   * seen.
   */
  document: (name: string) => `witness:document:${name}`,
} as const;
