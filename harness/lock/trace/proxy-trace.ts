import type { TraceDetail } from "../../contracts/history.ts";
import type { Exchange } from "../../faults/proxy/connection/connection.ts";
import { type ReplySummary, readAnswer } from "../../faults/proxy/connection/flow.ts";
import { findKeys } from "../../redis/commands.ts";
import { encodeRequest } from "../../redis/encode-request.ts";
import { type CommandLine, type Connection, RedisModel } from "../../simulation/redis/model.ts";
import { createMonitorInterpreter, parseWorkerNumber, type TraceEventSink } from "./interpreter.ts";
import { createLockNameReader, type KeyTemplate } from "./key-templates.ts";

/**
 * The keyless commands that are replayed in the Redis model, because they affect later commands. Others, such as AUTH,
 * are neither replayed nor recorded.
 */
const REPEATED = /^(EVAL|FCALL|SCRIPT$|FUNCTION$|SELECT$|UNWATCH$|EXEC$)/i;

/**
 * Traces a server without MONITOR. The proxy sees requests and replies, but not what a script did, so each request is
 * replayed in the Redis model. The model's commands form the trace. Once its reply differs from the server's, the keys
 * involved are marked as unknown.
 */
export class ProxyTrace {
  private readonly node: number;
  private readonly model: RedisModel;
  private readonly connections = new Map<string, Connection>();
  private readonly unknownKeys = new Set<string>();
  private readonly wallMinusMonotonicMs = Date.now() - Number(process.hrtime.bigint()) / 1e6;
  private nowMs = 0;
  private lines: CommandLine[] = [];
  /** The command of the current request that the model cannot run. */
  private lacking: string | undefined;
  private reply: Buffer | undefined;
  private round:
    | { interpret: ReturnType<typeof createMonitorInterpreter>; record: TraceEventSink; stamp(atNs: bigint): number }
    | undefined;

  constructor(node: number) {
    this.node = node;
    this.model = new RedisModel({
      nowMs: () => this.nowMs,
      schedule: () => () => {},
      onCommand: (line) => this.lines.push(line),
      onGap: ({ what }) => {
        this.lacking = what;
      },
    });
  }

  /**
   * Starts tracing a new round. Clears the Redis model's keys but keeps its script cache, as happens on the real
   * server.
   */
  start(templates: readonly KeyTemplate[], recorder: { record: TraceEventSink; stamp(atNs: bigint): number }): void {
    const { node } = this;
    this.model.start(Number.NEGATIVE_INFINITY);
    this.unknownKeys.clear();
    const interpret = createMonitorInterpreter({
      node,
      readKey: createLockNameReader(templates, node),
      senderOf: parseWorkerNumber,
    });
    this.round = { interpret, ...recorder };
  }

  stop(): void {
    this.round = undefined;
  }

  follow({ source, requests, ...answer }: Exchange): void {
    const last = requests.at(-1) ?? [];
    const isTransaction = /^multi$/i.test(requests[0]?.[0] ?? "");
    const keys = requests.flatMap(([name = "", ...args]) => findKeys(name.toUpperCase(), args));
    if (isTransaction ? !/^exec$/i.test(last[0] ?? "") : keys.length === 0 && !REPEATED.test(last[0] ?? "")) return;
    this.nowMs = Math.max(this.nowMs, this.wallMinusMonotonicMs + Number(answer.atNs) / 1e6);
    this.lines = [];
    this.lacking = undefined;
    if (answer.value === "error" || (isTransaction && answer.value === "null")) {
      // The request failed, so it is not replayed. Even a failed EXEC clears every WATCH.
      if (isTransaction) this.send(source, ["UNWATCH"]);
      return;
    }
    const own = requests.map((words) => this.send(source, words)).at(-1);
    const touched = [
      ...keys,
      ...this.lines.flatMap(({ words: [name = "", ...args] }) => findKeys(name.toUpperCase(), args)),
    ];
    const isSure =
      own !== undefined && kindOf(own) === kindOf(answer) && !touched.some((key) => this.unknownKeys.has(key));
    if (!isSure) for (const key of touched) this.unknownKeys.add(key);
    this.record(answer.atNs, isSure ? [] : [...new Set(touched)]);
  }

  /** Runs a command in the Redis model, and returns its reply. Undefined if the command blocks. */
  private send(source: string, words: readonly string[]): ReplySummary | undefined {
    const onReply = (bytes: Buffer) => {
      this.reply = bytes;
    };
    if (!this.connections.has(source))
      this.connections.set(
        source,
        this.model.connect(onReply, () => {}, source),
      );
    this.reply = undefined;
    this.connections.get(source)!.receive(encodeRequest(words));
    if (this.reply) return readAnswer(this.reply);
    this.connections.get(source)!.close();
    this.connections.delete(source);
    return undefined;
  }

  private record(atNs: bigint, unknownKeys: readonly string[]): void {
    if (!this.round) return;
    const { interpret, record, stamp } = this.round;
    const { node, lines, lacking: command } = this;
    const forget = () => {
      for (const physicalKey of unknownKeys)
        record(stamp(atNs), {
          detail: { kind: "unknown", command, node, db: lines[0]?.db ?? 0, physicalKey } satisfies TraceDetail,
        });
    };
    forget();
    for (const { atMs: serverMs, db, client, words } of lines) {
      if (client === "lua" && unknownKeys.length > 0) continue;
      for (const traced of interpret({ serverMs, db, client, words: [...words] })) record(stamp(atNs), traced);
    }
    forget();
  }
}

/**
 * Only the kind of reply is compared, because times and counters differ between the Redis model and the real server.
 */
const kindOf = ({ value, texts }: ReplySummary): string =>
  typeof value === "number" ? String(Math.sign(value)) : (value ?? (texts.length > 0 ? "text" : "status"));
