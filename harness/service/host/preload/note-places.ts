// Runs inside the tested Node process, and hooks socket writes to find the source line that sent each database command
// or HTTP request.
import events from "node:events";
import net from "node:net";
import { createInterface } from "node:readline";
import type { ByteConnection } from "../../../core/wire.ts";
import { isPostgres } from "../../../postgres/protocol.ts";
import { isHttp, isResp, Link, MAIL_COMMAND, type ProxiedConnectionHooks } from "../../../traffic/link.ts";
import { CallSiteTracker } from "../../../traffic/places/calls.ts";
import { CallOriginReader } from "../../../traffic/places/origins.ts";
import { keepSourceMapsOfLoader, locateExecutedCode } from "./compiled-in-memory.ts";
import type { CommandSourceLine, QueueTimer } from "./settings.ts";

const NO_OP_CONNECTION: ByteConnection = { receive() {}, finished() {}, lost() {} };

type SocketWriteChunk = { chunk: Buffer | string; encoding: BufferEncoding };

/** @param fireTimers called when Holdfast names a timer on the control connection */
export function recordSourceLines(port: number, fireTimers?: (kind: QueueTimer) => void): void {
  keepSourceMapsOfLoader();
  const reader = new CallOriginReader(locateExecutedCode);
  const time = { eventsRun: 0, current: { name: "service" } };
  /** A protocol parser for each socket. Undefined for sockets that are not Redis, PostgreSQL or HTTP clients. */
  const links = new WeakMap<object, Link | undefined>();
  let calls: CallSiteTracker | undefined;
  let placed: CommandSourceLine[] = [];
  let control: net.Socket | undefined;

  const watcher: ProxiedConnectionHooks = {
    admit: (_link, _kind, go) => go(),
    sending({ request }, kind) {
      const command: CommandSourceLine = { kind };
      if (calls) placed.push(command);
      request?.sent?.shownBy.push(command);
      return undefined;
    },
    record: undefined,
    arriving() {},
    replying() {},
    closed() {},
  };

  function handleControlLine(line: string): void {
    calls?.finish();
    control!.write(`${JSON.stringify(placed)}\n`);
    placed = [];
    calls = line === "begin" ? new CallSiteTracker(time, {}, undefined, reader) : undefined;
  }

  function openLink(first: Buffer): Link | undefined {
    const httpHost = isHttp(first) ? /\r\nhost: *([^:\r]+)/i.exec(first.toString("latin1", 0, 8_000))?.[1] : undefined;
    const ends = isPostgres(first)
      ? { host: "postgres", isToPostgres: true }
      : httpHost
        ? { host: httpHost }
        : isResp(first) && {};
    if (!ends) return undefined;
    // Open the control connection to Holdfast only when this process first uses a database or HTTP, so that wrapper
    // processes such as npm never connect.
    if (!control) {
      control = net.connect(port, "127.0.0.1").unref();
      createInterface({ input: control })
        .on("line", (line) => (line === "poll" || line === "sweep" ? fireTimers?.(line) : handleControlLine(line)))
        .on("error", () => {});
    }
    return new Link(NO_OP_CONNECTION, () => NO_OP_CONNECTION, { ...ends, actor: undefined }, watcher);
  }

  watchNodemailer(() => calls && placed.push({ kind: MAIL_COMMAND, place: reader.read(0, undefined).call }));

  const { prototype } = net.Socket;
  const write = Reflect.get(prototype, "_writeGeneric");
  Reflect.set(prototype, "_writeGeneric", function (this: net.Socket, ...args: [boolean, never, BufferEncoding]) {
    const [isList, data, encoding] = args;
    // Skip writes on a socket that is still connecting, because Node repeats them once it has connected.
    if (!this.connecting && (!links.has(this) || links.get(this))) {
      const chunks: SocketWriteChunk[] = isList ? data : [{ chunk: data, encoding }];
      const packet = Buffer.concat(
        chunks.map(({ chunk, encoding: own }) => (typeof chunk === "string" ? Buffer.from(chunk, own) : chunk)),
      );
      if (!links.has(this)) links.set(this, openLink(packet));
      calls?.sending(this, packet);
      // Record commands only while Holdfast is collecting source lines. The parser keeps each command until its reply,
      // which this hook never sees, so memory would leak.
      watcher.record = calls && ((_link, kind, text) => ({ atMs: 0, process: "", kind, text }));
      links.get(this)?.receive(packet);
      watcher.record = undefined;
    }
    return write.apply(this, args);
  });
  const { push } = prototype;
  prototype.push = function (this: net.Socket, ...args) {
    time.eventsRun += 1;
    calls?.receiving(this);
    return push.apply(this, args);
  };
}

/**
 * Reports each call of a transporter's `sendMail`. Nodemailer writes to its socket from callbacks, which have lost the
 * caller's stack.
 */
function watchNodemailer(onSend: () => void): void {
  const init = Reflect.get(events, "init");
  Reflect.set(events, "init", function (this: { sendMail?: unknown }, ...args: unknown[]) {
    if ("getVersionString" in this && typeof this.sendMail === "function")
      this.sendMail = new Proxy(this.sendMail, {
        apply(sendMail, self, mail) {
          onSend();
          return Reflect.apply(sendMail, self, mail);
        },
      });
    return init.apply(this, args);
  });
}
