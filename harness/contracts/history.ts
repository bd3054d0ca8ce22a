import type { FaultEffects } from "./fault.ts";

/**
 * The history is the list of everything that happened in a run. The checks read nothing else. Times are integer
 * nanoseconds since the start of the run, by CLOCK_MONOTONIC. All processes of a machine share this clock.
 */
export type Operation =
  /**
   * The load generator added a job to the queue. invoke: it was sent (detail.plannedAtNs). ok: the queue confirmed it.
   */
  | "arrive"
  | "deliver"
  /**
   * ok: `granted`. fail: `refused` or `failed`. info: `indeterminate`. If a lock refuses although nobody holds the key,
   * detail.reason says why. The invoke is recorded some time before the call. So detail.tookNs of the answer says how
   * long the call took. In a benchmark with `--rate max`, the invoke can be missing. In a simulation,
   * detail.silentForNs of a grant is the time since the worker's last reply.
   */
  | "acquire"
  /**
   * The worker asked the queue whether its delivery is still the latest. ok: `current` or `stale`; with a "done"
   * marker, `not done` or `done`.
   */
  | "look"
  | "extend"
  /** The lock reported to the worker that it was lost. */
  | "lost"
  /** What the job does to the outside world, such as an e-mail. ok: `first`, `repeated` or `fenced`. */
  | "effect"
  /**
   * info with outcome `unknown`: the worker gave up, and nobody knows whether the job is acknowledged. The worker then
   * does not release the lock. fail with outcome `gone`: the queue refused, because the job belongs to another worker
   * by now.
   */
  | "ack"
  /** detail.tookNs of the answer is present if the lock has timed the call itself. */
  | "release"
  /**
   * The worker gave the delivery up. `outcome` says why: `refused`, `done`, `stale`, `lost`, `failed`, or `dropped` by
   * `--on-skip drop`.
   */
  | "skip"
  /**
   * A message from the queue to a worker: `stalled`, `lock lost`, `failed` or `error`, with the job if the queue named
   * it.
   */
  | "queue"
  /** A fault began or ended. detail is a FaultDetail. */
  | "fault"
  /**
   * What happened to a worker process. `started`. `ready`: detail.capabilities says what its lock can do, and
   * detail.sameKey has two lock keys for which the lock uses the same Redis key. `stopping`, `exited`, `crashed` (by
   * its own code). `killed`: by a fault or from outside, with the time at which the process had ended. The fault itself
   * has the time before the signal.
   */
  | "worker"
  /**
   * `load-start`, `load-end`, `healed`, `drained`, `gave-up`, `usage`. The planned times of faults and jobs are counted
   * from `load-start`. In a real run without faults, `load-end` has detail.busyShare of the machine's processors.
   */
  | "round"
  /**
   * A measurement in a worker: memory, delay of the event loop, handles, or an unhandled error. detail is a
   * SampleDetail.
   */
  | "sample"
  /** A plain round trip of a worker to the lock's server, with the time of its reply. detail is a ReferenceDetail. */
  | "reference"
  /**
   * All of a worker's cycles of `--rate max` since its previous tally. detail is a TallyDetail. A round with tallies
   * has the events of only some cycles: the failed ones, the slow ones, and a sample of the others.
   */
  | "tally"
  /**
   * An entry of the effect log, in the order of the log, with the time at which the log was read. detail is a
   * WitnessDetail.
   */
  | "witness"
  /**
   * What a Redis server did, with the time at which the run learned of it. detail is a TraceDetail. A benchmark has no
   * trace.
   */
  | "trace";

/** The detail of a `fault` event. */
export interface FaultDetail {
  /** The id in the plan: `f1`. */
  id: string;
  name: string;
  /** `worker:2`. If a fault has several targets, there are spaces between them. */
  target: string;
  params: Readonly<Record<string, number | string>>;
  /**
   * `inject`: the fault began. `heal`: it ended. If the event has an `error`, this did not work. `observed`: the plan
   * did not ask for it, but it happened, such as a failover.
   */
  action: "inject" | "heal" | "observed";
  /** ms since the start of the load. null: the fault waited for an event. */
  plannedAtMs: number | null;
  /** False: the fault happens at one instant, so it has no `heal`. */
  lasts?: boolean;
  /** An instant fault happened between the time of the event and this time, in ns since the start of the run. */
  doneAtNs?: number | undefined;
  /**
   * At the `heal` of a fault that selects commands: the first 1,000 commands that it affected, each with a source such
   * as `client:2`.
   */
  hits?: readonly { source: string; atNs: number }[] | undefined;
  /**
   * For a failover: the keys that the primary had when it ended, and its replica did not. `isUnknown`: one of them did
   * not list its keys. `detectMs`: how long the primary had to be silent before the promotion began.
   */
  loss?: { atNs: number; keys: readonly string[]; isUnknown?: boolean; detectMs?: number } | undefined;
  /** At the end of a failover: when a command first named each lost key on the new primary. */
  keyUses?: readonly { key: string; atNs: number }[] | undefined;
  /** True: the nodes are those of a Redis Cluster. */
  inCluster?: boolean;
  /** What the fault does to the servers, workers and clocks that a lock relies on. */
  effects: FaultEffects;
}

/**
 * The detail of a `witness` event. The event itself has job, key, execution, fencingToken and outcome (`accepted`,
 * `fenced`, `would-refuse`).
 */
export interface WitnessDetail {
  effect?: string;
  /** When the effect log recorded it, in ns since the start of the run. Absent: not known. */
  atNs?: number;
  /** For effects on a shared document. */
  document?: string;
  value?: number;
  /** How many times the document was written, with this write. */
  version?: number;
  /**
   * The version that this execution read before it wrote. Absent: it did not read the document, so it cannot lose an
   * update.
   */
  readVersion?: number;
}

/** The detail of a `reference` event. */
export interface ReferenceDetail {
  /** The call of the lock after which the round trip was sent. */
  beside: "acquire" | "release";
  tookNs: number;
}

/** How often a worker records a tally. */
export const TALLY_MS = 1_000;

/** The detail of a `tally` event. */
export interface TallyDetail {
  /** The start of the period, which ends at the time of the event. */
  sinceNs: number;
  grants: number;
  /** The durations of the calls that returned, in ns, as HdrHistogram V2, compressed, in base64. */
  acquireHdr: string;
  releaseHdr: string;
}

/** The detail of a `sample` event. */
export interface SampleDetail {
  /** Resident memory and used heap, bytes. */
  rssBytes?: number;
  heapUsedBytes?: number;
  loopDelayP99Ms?: number;
  /** The longest delay since the last measurement. */
  loopDelayMaxMs?: number;
  /**
   * Since the last measurement: the processor time of the process, and how long its event loop was at work and at rest.
   */
  cpuMs?: number;
  loopActiveMs?: number;
  loopIdleMs?: number;
  /** Since the last measurement: how long the main thread could have run, but had no processor. 0 outside Linux. */
  cpuWaitMs?: number;
  /** How many handles and timers keep the process alive. */
  handles?: number;
  /** What still exists after the lock was closed, such as `Timeout` or `TCPSocketWrap`. */
  leftOpen?: readonly string[];
  /** The packages or files that started the timers among them. */
  leftBy?: readonly string[];
  /** `close` had not returned after this time. */
  closingForMs?: number;
  /** The error of `close`. */
  closeError?: string;
  /** The message of an unhandled rejection or an uncaught exception. */
  unhandled?: string;
  /** In a simulation: the Redis client that pairs replies with the wrong commands from now on. False when that ends. */
  confusedClient?: string | false;
}

/**
 * The detail of a `trace` event. In the event itself, `atNs` is the time at which the run got the message, and `key` is
 * the key of the lock. `physicalKey` is the key in Redis. `key` is set only for the keys that `redisKeys` declares as
 * the lock: the judge learns the others. Commands of the harness itself are left out.
 */
export type TraceDetail =
  | {
      /** A line of MONITOR, in the order of MONITOR. The commands of a script come after the line of the script. */
      kind: "command";
      /** From 1. */
      node: number;
      db?: number;
      /** The time by the server's clock, in ms since the epoch, with a fraction. It jumps when this clock jumps. */
      serverMs: number;
      /** In capitals: `SET`, `DEL`, `EVALSHA`. */
      command: string;
      /** The key in Redis. "" for commands without a key (`MULTI`, `EXEC`) or on all keys (`FLUSHALL`). */
      physicalKey: string;
      /** All arguments of the command, also the key. Long ones are cut. */
      args: readonly string[];
      /**
       * The address of the client. `lua`: a script called the command. `fault`: the harness sent it, as part of a
       * fault.
       */
      client: string;
      /** The worker that sent the command, or called its script. Absent: not known. */
      worker?: number | undefined;
      /**
       * When the sender opened its connection, ns. A command may reach the server after its process has died. Absent:
       * not known.
       */
      connectedNs?: number | undefined;
      /**
       * The server ran the command at most this long before the time of the event, ns. Absent: `serverMs` tells when it
       * did.
       */
      timeErrorNs?: number | undefined;
      /** `file:line` of the call that sent the command or its script. Only the defects of a search have it. */
      place?: string | undefined;
      /** For `lua`: the arguments of the script. */
      scriptArgs?: readonly string[] | undefined;
    }
  | {
      /**
       * A keyspace event. It comes over another connection than the commands. So its place in their order is not
       * certain.
       */
      kind: "expired" | "evicted";
      node: number;
      db?: number;
      physicalKey: string;
    }
  | {
      /**
       * The server's clock, in ms since the epoch, read just before this event. It relates the commands' times to the
       * run's clock.
       */
      kind: "clock";
      node: number;
      serverMs: number;
    }
  | {
      /**
       * The workers that have used a client address, oldest first. It is recorded last, and overrides the `worker` of
       * commands.
       */
      kind: "owners";
      node: number;
      client: string;
      owners: readonly { worker?: number | undefined; sinceNs: number }[];
    }
  | {
      /** From here on, the trace does not know what becomes of this key. */
      kind: "unknown";
      /** Set if the reason is a command that the model of Redis lacks. */
      command?: string | undefined;
      node: number;
      db?: number;
      physicalKey: string;
    }
  | {
      /** The harness read the key: its value, and its PTTL in ms (-1: no TTL, -2: no key). */
      kind: "state";
      node: number;
      db?: number;
      /**
       * The time of the reading, by the server's clock. The event is then at the right place in the order of the
       * commands. A stored history may not have this time. There, the event may come before commands that the server
       * executed earlier.
       */
      serverMs?: number;
      physicalKey: string;
      value: string | null;
      pttlMs: number;
    }
  | {
      /**
       * From now on, all commands on the keys of the lock are recorded. The key in Redis is `before`, then the key of
       * the lock, then `after`. It may be missing, for example if the lock declares no keys.
       */
      kind: "watching";
      node: number;
      db: number;
      before: string;
      after: string;
    }
  | {
      /** For `forNs` before this event, the commands of the server were not recorded. */
      kind: "gap";
      node: number;
      forNs: number;
    }
  | {
      /** The proxy passed on the last reply to a worker's acquire. Only recorded if a fault held replies back. */
      kind: "reply";
      node: number;
      worker: number;
      physicalKey: string;
    };

/** A command that a Redis server executed. */
export type CommandDetail = Extract<TraceDetail, { kind: "command" }>;

/**
 * A longer argument, such as a token or the digest of a script, is cut to its first characters. The key is never cut.
 */
const WHOLE_WORD = 24;

/** The text of a command: `SET lock:k1 3f69ad99… NX PX 1000`. */
export function commandText({
  command,
  args,
  physicalKey,
}: Pick<CommandDetail, "command" | "args" | "physicalKey">): string {
  const words = args.map((arg) =>
    arg === physicalKey || arg.length <= WHOLE_WORD ? arg : `${arg.slice(0, 8).replace(/\s+/g, " ").trim()}…`,
  );
  return [command, ...words].join(" ");
}

/**
 * `invoke`: an operation begins. `ok`: it happened. `fail`: it certainly did not happen. `info`: it is not known
 * whether it happened, for example after a timeout. `info` is also used for facts that have no beginning.
 */
export type Phase = "invoke" | "ok" | "fail" | "info";

export interface HistoryEvent {
  /**
   * Nanoseconds since the start of the run, by the monotonic clock. A grant has the time after `acquire` returned. A
   * release or an effect has the time before the call.
   */
  atNs: number;
  /** From 1. */
  round: number;
  arm: string;
  op: Operation;
  phase: Phase;
  /** From 1. 0 is the process that runs the experiment. */
  worker: number;
  /** 1 for the first process of this worker in the round, 2 for the process that replaces it, and so on. */
  incarnation?: number;
  /** The time by the worker's wall clock, in ms since the epoch. A fault can change this clock. */
  wallMs?: number;
  /** `<job>/<attempt>@<worker>.<incarnation>`, unique within a round and arm. */
  execution?: string;
  key?: string;
  job?: string;
  /** The number of this delivery of the job, from 1. */
  attempt?: number;
  token?: string;
  fencingToken?: number;
  /** Until when the lock promised to be held, in ms since the epoch, by the worker's wall clock. */
  validUntilMs?: number;
  /** The outcome as the contract names it: granted, refused, not-owner, unknown, ... */
  outcome?: string;
  error?: string;
  /** Facts that only this kind of operation has, such as the id of a fault or the exit code of a worker. */
  detail?: Record<string, unknown>;
}

/** The first line of a stored history. */
export interface HistoryHeader {
  schema: "harness.history/1";
  runId: string;
  /** UTC, ISO 8601. */
  startedAt: string;
  /** CLOCK_MONOTONIC at the start, ns, as a decimal string. */
  startedAtMonotonicNs: string;
  /** How many events follow, if that is known. */
  events?: number | undefined;
}
