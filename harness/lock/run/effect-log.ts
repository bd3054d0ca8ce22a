import { Redis } from "ioredis";
import type { EffectOutcome, Witness } from "../../contracts/job.ts";
import type { LockNode } from "../../contracts/lock-adapter.ts";

/** An entry of the effect log: one effect that happened. */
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

/** The orchestrator's view of the effect log. */
export interface EffectLogReader {
  /** Clears the effect log. Called before each round. */
  empty(): Promise<void>;
  /** Reads all recorded effects, oldest first. */
  entries(): Promise<EffectLogEntry[]>;
  close(): void;
}

/** The page size for reading the effect log's stream. */
const PAGE = 5_000;

export function readEffectLog({ host, port, db }: LockNode): EffectLogReader {
  const client = new Redis({ host, port, db, maxRetriesPerRequest: null });
  client.on("error", () => {});
  return {
    async empty() {
      await client.flushdb();
    },
    async entries() {
      const entries: EffectLogEntry[] = [];
      for (let after = "-"; ; ) {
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

/** Which execution an effect belongs to. */
interface EffectOwner {
  job: string;
  key: string;
  execution: string;
  fencingToken?: number | undefined;
}

export interface EffectLogClient {
  /** The effect log as one execution of a job sees it. */
  forExecution(owner: EffectOwner): Witness;
  close(): void;
}

/**
 * KEYS: log, seen, document. ARGV: execution, effect, job, key, fencing token or "", mode, value, name of the
 * document, version that the execution read or "". Modes: `record` has no document; `write` sets its value; `fenced`
 * first compares the token with the highest one so far; `unfenced` does so too, but accepts the write. Gives {first,
 * accepted}. An effect that is sent again gets the answer of the first time.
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

/** The effect log's keys. It holds nothing else, and is emptied before each round. */
const effectLogKeys = {
  /** Stream: one entry per effect, in the order in which they reached the effect log. */
  log: "witness:log",
  /** Hash: the effects that are in the log already, each with its outcome. */
  seen: "witness:seen",
  /** Hash of a shared document: value, version, highest fencing token. */
  document: (name: string) => `witness:document:${name}`,
} as const;
