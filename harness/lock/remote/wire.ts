import { createHmac, randomBytes, timingSafeEqual } from "node:crypto";
import type { Socket } from "node:net";
import { z } from "zod";
import { WORKER_EVENTS } from "../../contracts/fault.ts";

/**
 * What an orchestrator and the hosts that join it say to each other over TCP: one JSON object a line, each checked by
 * its schema. A connection begins with the orchestrator's challenge; the token itself never travels.
 */
export const authChallengeSchema = z.object({ type: z.literal("challenge"), nonce: z.string() });

const shared = { proof: z.string() };

/** The first line of a new connection. It comes from a host that joins, or opens a tunnel to a server of the run. */
export const handshakeSchema = z.discriminatedUnion("type", [
  z.object({
    type: z.literal("join"),
    ...shared,
    build: z.string(),
    name: z.string(),
    /** How many workers can run on the host. */
    slots: z.int().min(1),
  }),
  z.object({ type: z.literal("tunnel"), ...shared, worker: z.int(), target: z.string() }),
]);

export type Handshake = z.infer<typeof handshakeSchema>;

const moduleRef = z.looseObject({ name: z.string(), path: z.string() });
const node = z.looseObject({ host: z.string(), port: z.int(), db: z.int() });
const child = z.string();

const sentModule = z.object({ file: z.string(), sha256: z.string() });

/** A user's own module: its path below the working folder, and the hash of its content. */
export type ModuleFingerprint = z.infer<typeof sentModule>;

/** A worker's assignment as sent to a remote host, still with the orchestrator's paths and addresses. */
const assignmentSchema = z.looseObject({
  plan: z.looseObject({ queue: moduleRef, job: moduleRef }),
  arm: z.looseObject({ lock: moduleRef }),
  worker: z.int(),
  startedAtMonotonicNs: z.string(),
  journalFile: z.string(),
  lockNodes: z.array(node),
  queueNode: node,
  witnessNode: node,
});

export const messageToHostSchema = z.discriminatedUnion("type", [
  z.object({ type: z.literal("refused"), reason: z.string() }),
  z.object({ type: z.literal("welcome") }),
  /**
   * Tells a remote host that the servers are running, so that it starts aligning its clock with the shared Redis clock.
   * Times are relative to the Unix time `baseSeconds`. `password` is that server's.
   */
  z.object({ type: z.literal("begin"), baseSeconds: z.int(), password: z.string().optional() }),
  /**
   * The host starts a worker process, and calls `load` in it. Times in the journal count from `zeroNs` on the host's
   * clock. `modules` has the hashes of the user's modules, by path.
   */
  z.object({
    type: z.literal("start"),
    child,
    zeroNs: z.number(),
    load: z.looseObject({ name: z.literal("load"), args: z.tuple([assignmentSchema]) }),
    modules: z.record(z.string(), sentModule),
  }),
  /** A channel message from the orchestrator to a worker. `said` carries the messages of the other direction. */
  z.object({ type: z.literal("tell"), child, message: z.looseObject({ type: z.string() }) }),
  z.object({
    type: z.literal("signal"),
    child,
    id: z.int(),
    signal: z.enum(["SIGSTOP", "SIGCONT", "SIGTERM", "SIGKILL"]),
  }),
  z.object({ type: z.literal("over") }),
]);

export type MessageToHost = z.infer<typeof messageToHostSchema>;

export const messageFromHostSchema = z.discriminatedUnion("type", [
  z.object({ type: z.literal("clock"), sentNs: z.number(), receivedNs: z.number(), serverNs: z.number() }),
  z.object({ type: z.literal("said"), child, message: z.looseObject({ type: z.string() }) }),
  z.object({
    type: z.literal("trigger"),
    child,
    line: z.object({
      faultId: z.string(),
      event: z.enum([...WORKER_EVENTS, "acquire error"]),
      atNs: z.number(),
      stopsHere: z.boolean(),
    }),
  }),
  /** Lines of a worker's journal, as it wrote them. */
  z.object({ type: z.literal("journal"), child, text: z.string() }),
  z.object({ type: z.literal("signalled"), child, id: z.int(), error: z.string().optional() }),
  z.object({
    type: z.literal("exited"),
    child,
    code: z.int().optional(),
    signal: z.string().optional(),
    stderr: z.string(),
  }),
]);

export type MessageFromHost = z.infer<typeof messageFromHostSchema>;

export const generateJoinToken = (): string => randomBytes(16).toString("base64url");

export const newNonce = (): string => randomBytes(24).toString("base64url");

/** Proves that the sender knows the token. */
export const signNonce = (token: string, nonce: string): string =>
  createHmac("sha256", token).update(nonce).digest("base64url");

export function verifyNonceSignature(given: string, token: string, nonce: string): boolean {
  const [one, other] = [Buffer.from(given), Buffer.from(signNonce(token, nonce))];
  return one.length === other.length && timingSafeEqual(one, other);
}

export function sendLine(socket: Socket, message: object): void {
  if (socket.writable) socket.write(`${JSON.stringify(message)}\n`);
}

/** The maximum message size in bytes. A connection that exceeds it is closed. */
const LONGEST_LINE = 64 << 20;

/**
 * Reads lines of JSON from a socket. The reader may stop after any line, and then gets the bytes that came after it. A
 * line that is no JSON ends the connection.
 */
export function readJsonLines(
  socket: Socket,
  onLine: (value: unknown, stop: () => Buffer) => void,
  longest = LONGEST_LINE,
): void {
  let pending: Buffer[] = [];
  let size = 0;
  let stopped = false;
  const take = (chunk: Buffer) => {
    let rest = chunk;
    for (let end = rest.indexOf(0x0a); end >= 0 && !stopped; end = rest.indexOf(0x0a)) {
      const line = Buffer.concat([...pending, rest.subarray(0, end)]).toString("utf8");
      pending = [];
      size = 0;
      rest = rest.subarray(end + 1);
      const after = rest;
      try {
        onLine(JSON.parse(line), () => {
          stopped = true;
          socket.off("data", take);
          // Pause the socket, so that no data is lost before the next reader attaches and resumes it.
          socket.pause();
          return after;
        });
      } catch (error) {
        socket.destroy(error as Error);
        return;
      }
    }
    if (stopped) return;
    pending.push(rest);
    size += rest.length;
    if (size > longest) socket.destroy(new Error("a line is too long"));
  };
  socket.on("data", take);
}
