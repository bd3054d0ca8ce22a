import type { ChildProcess } from "node:child_process";
import { closeSync, constants, mkdtempSync, openSync, readSync, rmSync, writeSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { z } from "zod";
import type {
  CrdtAdapter,
  ExportRequest,
  Replica,
  ReplicaContext,
  StableCut,
  Stamp,
} from "../../contracts/crdt-adapter.ts";
import type { Operation } from "../../contracts/crdt-fields.ts";
import { UsageError } from "../../core/errors.ts";
import { tryParseJson } from "../../core/try-or.ts";
import { spawnUserHelper } from "../../sandbox/programs.ts";
import { makePipes } from "./named-pipes.ts";

export interface ProcessAdapterOptions {
  /** The program and its arguments: `["python3", "replica.py"]`. */
  command: readonly string[];
  /** The program's working directory. Default: Holdfast's own. */
  cwd?: string;
}

/**
 * Creates an adapter whose replicas run in an external process, so that the CRDT can be written in any language. The
 * process reads one JSON array of requests per line, and replies with one line that holds an array of their results.
 * Each request is an array, `[name, replica, ...]`, where `replica` is a number:
 *
 *     ["hello"]                                        -> the declaration: name, fields, encodings, network, ..., can
 *     ["reset"]                                        -> null; all replicas are forgotten
 *     ["create", replica, context]                     -> null
 *     ["load", replica, saved, context, lost]          -> null
 *     ["apply", replica, operation, wallMs]            -> null, or the code of a refusal
 *     ["export", replica, encoding, request]           -> the message, any JSON; null when there is nothing to send
 *     ["receive", replica, message, wallMs]            -> null, or the code of a refusal
 *     ["value", replica]   ["save", replica]           -> JSON
 *     and those that `can` lists: ["state", replica], ["version", replica], ["stamp", replica], ["tombstones",
 *     replica], ["collect", replica, cut], ["rights", replica, field, key]
 *
 * To report an exception, the process returns an object whose only property is `error`. The arguments `operation`,
 * `request`, `context` and `cut` have the same meaning as in `CrdtAdapter`. The declaration may contain any
 * `CrdtAdapter` property that is plain data. Its `can` lists the optional methods that the replicas implement: "state",
 * "version", "collect", "tombstones", "stamp" and "rights". If it declares a hybrid logical clock (`hlc`), each message
 * must be an object with the sender's timestamp in `stamp`.
 * @throws UsageError if the process does not reply to "hello" with a valid declaration
 */
export function processAdapter({ command, cwd }: ProcessAdapterOptions): CrdtAdapter {
  if (command.length === 0) throw new UsageError("A replica process needs a command.", { code: "BAD_ADAPTER" });
  const line = new ProcessClient(command, cwd);
  const [answer] = line.ask([["hello"]]);
  const { adapter, can } = readDeclaration(answer, command.join(" "));
  let numbers = 0;
  return {
    ...adapter,
    create(context) {
      // The first replica begins a new schedule, so the process can forget all earlier replicas.
      const isFirst = context.number === 1;
      if (isFirst) numbers = 0;
      const before: Step[] = isFirst ? [["reset"]] : [];
      return new ProcessReplica(line, can, numbers++, context, [...before, ["create"]]);
    },
    load: (saved, context, lost) => new ProcessReplica(line, can, numbers++, context, [["load", saved, lost ?? null]]),
  };
}

/** The optional replica methods that an external process can declare support for. */
const abilities = ["state", "version", "collect", "tombstones", "stamp", "rights"] as const;

const declarationSchema = z.looseObject({
  name: z.string().min(1),
  can: z.array(z.enum(abilities)).default([]),
  hlc: z.object({ maxDriftMs: z.number().nonnegative() }).optional(),
});

/**
 * The external process's reply to the `hello` handshake: the adapter's static properties, and the optional methods that
 * its replicas support.
 */
interface Declaration {
  adapter: Omit<CrdtAdapter, "create" | "load">;
  can: ReadonlySet<(typeof abilities)[number]>;
}

/**
 * The default edge-case values to write to an external process's registers, limited to those that survive JSON
 * serialization.
 */
const JSON_VALUES: readonly unknown[] = [null, "", [], {}];

/**
 * Parses the external process's reply to the `hello` handshake. `checkAdapter` validates the fields and other
 * properties later.
 */
function readDeclaration(answer: unknown, command: string): Declaration {
  const parsed = declarationSchema.safeParse(answer);
  if (!parsed.success) {
    const problems = parsed.error.issues.map(({ path, message }) => `${path.join(".") || "it"}: ${message}`).join("; ");
    throw new UsageError(`The replicas' process (${command}) sent an invalid description: ${problems}.`, {
      code: "BAD_ADAPTER",
    });
  }
  const { can, hlc, fields, ...rest } = parsed.data;
  const declared = {
    ...rest,
    // Declare the replicas as mutable. Their messages and states are parsed from JSON on each read, so object identity
    // cannot show that a value is unchanged.
    style: "mutable",
    fields: Array.isArray(fields) ? fields.map(withJsonValues) : fields,
    hlc: hlc && { ...hlc, messageStamp },
  };
  return { adapter: declared as unknown as Declaration["adapter"], can: new Set(can) };
}

function withJsonValues(field: unknown): unknown {
  const isRegister =
    typeof field === "object" && field !== null && ["register", "map"].includes((field as { type: string }).type);
  return isRegister ? { values: JSON_VALUES, ...field } : field;
}

/** Reads the sender's hybrid logical clock timestamp, which the protocol puts in a message's `stamp` property. */
const messageStamp = (message: unknown) => (message as { stamp?: { l: number; c: number } }).stamp;

/**
 * The replica getters that are read after every change. They are batched with the change, to save round trips to the
 * process.
 */
const PREFETCHED = ["value", "state", "version", "stamp", "tombstones"] as const;
type Prefetched = (typeof PREFETCHED)[number];

class ProcessReplica implements Replica {
  private readonly line: ProcessClient;
  private readonly number: number;
  private readonly context: ReplicaContext;
  private readonly prefetchedReads: readonly Prefetched[];
  private readonly seen = new Map<Prefetched, unknown>();
  readonly state?: () => unknown;
  readonly version?: () => unknown;
  readonly stamp?: () => Stamp | undefined;
  readonly tombstones?: () => number;
  readonly collect?: (cut: StableCut) => void;
  readonly rights?: (field: string, key: string) => number;

  constructor(
    line: ProcessClient,
    can: Declaration["can"],
    number: number,
    context: ReplicaContext,
    birth: readonly Step[],
  ) {
    this.line = line;
    this.number = number;
    this.context = context;
    this.prefetchedReads = PREFETCHED.filter((read) => read === "value" || can.has(read));
    if (can.has("state")) this.state = () => this.seen.get("state");
    if (can.has("version")) this.version = () => this.seen.get("version");
    if (can.has("stamp")) this.stamp = () => (this.seen.get("stamp") as Stamp | null) ?? undefined;
    if (can.has("tombstones")) this.tombstones = () => this.seen.get("tombstones") as number;
    if (can.has("collect")) this.collect = (cut) => void this.change(["collect", number, cut]);
    if (can.has("rights")) this.rights = (field, key) => this.ask(["rights", number, field, key]) as number;
    const { id, index, regions, clock, locale, genesis } = context;
    const shown = { id, index, number: context.number, regions, wallMs: clock.now(), locale, genesis: genesis ?? null };
    const steps = birth.map(([name, saved, lost]): Step => {
      if (name === "reset") return ["reset"];
      return name === "create" ? ["create", number, shown] : ["load", number, saved, shown, lost];
    });
    this.changeAll(steps);
  }

  apply(operation: Operation): string | undefined {
    return asRefusal(this.change(["apply", this.number, operation, this.context.clock.now()]));
  }

  export(encoding: string, request: ExportRequest): unknown {
    return this.ask(["export", this.number, encoding, { ...request, since: request.since ?? null }]) ?? undefined;
  }

  receive(message: unknown): string | undefined {
    return asRefusal(this.change(["receive", this.number, message, this.context.clock.now()]));
  }

  value(): unknown {
    return this.seen.get("value");
  }

  save(): unknown {
    return this.ask(["save", this.number]);
  }

  private ask(step: Step): unknown {
    return this.line.ask([step])[0];
  }

  /** Sends a mutating request to the process, batched with the `PREFETCHED` reads, and returns its result. */
  private change(step: Step): unknown {
    return this.changeAll([step])[0];
  }

  private changeAll(steps: readonly Step[]): readonly unknown[] {
    const results = this.line.ask([...steps, ...this.prefetchedReads.map((read): Step => [read, this.number])]);
    this.prefetchedReads.forEach((read, at) => void this.seen.set(read, results[steps.length + at]));
    return results.slice(0, steps.length);
  }
}

const asRefusal = (result: unknown): string | undefined => (result === null ? undefined : (result as string));

/** One request to the process. The second element is the number of the replica. */
type Step = readonly [string, ...unknown[]];

/** Sends requests to the process. Starts a new process if the last one has ended. */
class ProcessClient {
  private readonly command: readonly string[];
  private readonly cwd: string | undefined;
  private pipe: LinePipe | undefined;

  constructor(command: readonly string[], cwd: string | undefined) {
    this.command = command;
    this.cwd = cwd;
  }

  /**
   * Sends a batch of requests to the process, and returns their results.
   * @throws Error if the process exits, or its reply is malformed or an error
   */
  ask(steps: readonly Step[]): readonly unknown[] {
    if (this.pipe?.isOpen !== true) this.pipe = new LinePipe(this.command, this.cwd);
    const answer = this.pipe.ask(JSON.stringify(steps));
    const results = tryParseJson(answer);
    if (!Array.isArray(results) || results.length !== steps.length) {
      this.pipe.close();
      const wanted = `an array of ${steps.length} results`;
      throw new Error(
        `The replicas' process (${this.command.join(" ")}) answered ${answer.slice(0, 200)}, which is not ${wanted}`,
      );
    }
    const failed = results.find(isError);
    if (failed !== undefined) throw new Error(String(failed.error));
    return results;
  }
}

const isError = (result: unknown): result is { error: unknown } =>
  typeof result === "object" && result !== null && "error" in result && Object.keys(result).length === 1;

/**
 * A synchronous, line-based request and response channel to a child process. It must block, because the replica methods
 * that use it are synchronous. It uses named pipes, because Node can read a child's standard pipes only asynchronously.
 */
export class LinePipe {
  private readonly child: ChildProcess;
  private readonly input: number;
  private readonly output: number;
  private readonly shown: string;
  private buffered = Buffer.alloc(0);
  private readonly chunk = Buffer.alloc(1 << 16);
  isOpen = true;

  constructor(command: readonly string[], cwd: string | undefined) {
    this.shown = command.join(" ");
    const folder = mkdtempSync(join(tmpdir(), "holdfast-pipe-"));
    try {
      const [input, output] = [join(folder, "input"), join(folder, "output")];
      makePipes(input, output);
      // Opening a named pipe with O_RDWR does not block. The child gets one end of each pipe, and this process keeps
      // the other end.
      this.input = openSync(input, constants.O_RDWR);
      const childInput = openSync(input, constants.O_RDONLY);
      const both = openSync(output, constants.O_RDWR);
      this.output = openSync(output, constants.O_RDONLY);
      const childOutput = openSync(output, constants.O_WRONLY);
      this.child = spawnUserHelper(command[0]!, command.slice(1), {
        stdio: [childInput, childOutput, "inherit"],
        cwd,
      });
      // Ignore spawn errors here, because `readLine` throws if the process did not start.
      this.child.on("error", () => {});
      this.child.unref();
      for (const file of [childInput, both, childOutput]) closeSync(file);
    } finally {
      rmSync(folder, { recursive: true, force: true });
    }
    const { pid } = this.child;
    if (pid !== undefined) {
      noteBegunChild(pid);
      this.child.once("exit", () => noteEndedChild(pid));
    }
  }

  /**
   * Sends a line and waits for the answer.
   * @throws Error when the process has ended
   */
  ask(line: string): string {
    const bytes = Buffer.from(`${line}\n`);
    // `writeSync` may write only a part of the bytes.
    for (let at = 0; at < bytes.length;) at += writeSync(this.input, bytes, at);
    return this.readLine();
  }

  private readLine(): string {
    for (;;) {
      const end = this.buffered.indexOf(10);
      if (end >= 0) {
        const line = this.buffered.toString("utf8", 0, end);
        this.buffered = this.buffered.subarray(end + 1);
        return line;
      }
      const length = this.child.pid === undefined ? 0 : readSync(this.output, this.chunk);
      if (length === 0) {
        this.close();
        const why = this.child.pid === undefined ? "could not be started" : "ended";
        throw new Error(`The replicas' process (${this.shown}) ${why}`);
      }
      this.buffered = Buffer.concat([this.buffered, this.chunk.subarray(0, length)]);
    }
  }

  close(): void {
    if (!this.isOpen) return;
    this.isOpen = false;
    // A child that could not be started has no id. Node would signal id 0 then, which is our own process group.
    if (this.child.pid !== undefined) {
      this.child.kill("SIGKILL");
      noteEndedChild(this.child.pid);
    }
    closeSync(this.input);
    closeSync(this.output);
  }
}

/**
 * The `globalThis` key of a hook that records the pid of the external replica process. If a worker thread hangs while
 * reading from that process, the parent thread kills the process. The hook is global because an adapter may load a
 * second copy of this module.
 */
const CHILD_PID_HOOK = Symbol.for("holdfast.noteChildPid");

interface ChildPidHook {
  begun(pid: number): void;
  ended(pid: number): void;
}
const holder = globalThis as { [CHILD_PID_HOOK]?: ChildPidHook };

/**
 * Publishes the child process's pid in shared memory, so that the parent thread can kill it. The pid is cleared on
 * exit, because the OS may reuse it.
 */
export function setChildPidCell(memory: Int32Array, index: number): void {
  holder[CHILD_PID_HOOK] = {
    begun: (pid) => void Atomics.store(memory, index, pid),
    ended: (pid) => void Atomics.compareExchange(memory, index, pid, 0),
  };
}

const noteBegunChild = (pid: number): void => holder[CHILD_PID_HOOK]?.begun(pid);
const noteEndedChild = (pid: number): void => holder[CHILD_PID_HOOK]?.ended(pid);
