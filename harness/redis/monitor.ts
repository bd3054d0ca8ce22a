import { connect as connectTcp, isIP, type Socket } from "node:net";
import { connect as connectTls } from "node:tls";
import type { RedisNodeAddress } from "../core/redis-url.ts";
import { encodeRequest } from "./encode-request.ts";

/** A connection that receives the lines of MONITOR, and connects again whenever it is lost. */
export interface MonitorConnection {
  /** Resolves when MONITOR has begun for the first time. Rejects if the server refuses it. */
  readonly watching: Promise<void>;
  /** The monotonic time since which MONITOR has been disconnected, in ns. Undefined while it is connected. */
  blindSinceNs(): bigint | undefined;
  close(): void;
}

interface MonitorOptions {
  address: RedisNodeAddress;
  /** Called with each MONITOR line, and the monotonic time in ns at which it was complete. */
  onLine(line: string, atNs: bigint): void;
  /** Called after a reconnection, with the period in which commands may have been missed. */
  onGap(sinceNs: bigint, untilNs: bigint): void;
}

const RETRY_MS = 10;

export function watchServer({ address, onLine, onGap }: MonitorOptions): MonitorConnection {
  let socket: Socket | undefined;
  let timer: NodeJS.Timeout | undefined;
  let closed = false;
  let blindSinceNs: bigint | undefined = process.hrtime.bigint();
  let everWatched = false;
  const { promise: watching, ...settle } = Promise.withResolvers<void>();
  watching.catch(() => {});

  function open(): void {
    let rest = "";
    let lastError = "the connection was closed";
    const current = connectTo(address);
    socket = current;
    current.setNoDelay(true);
    current.setEncoding("latin1");
    current.on("error", (error) => {
      lastError = error.message;
    });
    current.once("close", () => {
      if (closed) return;
      blindSinceNs ??= process.hrtime.bigint();
      if (!everWatched) settle.reject(new Error(`MONITOR was not possible: ${lastError}`));
      else timer = setTimeout(open, RETRY_MS);
    });
    let awaited = 0;
    for (const words of greeting(address)) {
      awaited += 1;
      current.write(encodeRequest(words));
    }
    current.on("data", (chunk: string) => {
      const atNs = process.hrtime.bigint();
      const lines = (rest + chunk).split("\r\n");
      rest = lines.pop() ?? "";
      for (const line of lines) {
        if (awaited === 0) onLine(line, atNs);
        else if (line.startsWith("-")) {
          lastError = line.slice(1);
          current.destroy();
          return;
        } else {
          awaited -= 1;
          if (awaited === 0) watched(atNs);
        }
      }
    });
  }

  function watched(atNs: bigint): void {
    if (everWatched && blindSinceNs !== undefined) onGap(blindSinceNs, atNs);
    blindSinceNs = undefined;
    everWatched = true;
    settle.resolve();
  }

  open();
  return {
    watching,
    blindSinceNs: () => blindSinceNs,
    close() {
      closed = true;
      clearTimeout(timer);
      socket?.destroy();
    },
  };
}

function connectTo({ host, port, path, tls, tlsServerName = host, tlsSkipsVerification }: RedisNodeAddress): Socket {
  // TLS allows no IP address as a server name. The certificate is then checked against `host`.
  const named = isIP(tlsServerName) ? {} : { servername: tlsServerName };
  if (path !== undefined) return connectTcp({ path });
  return tls
    ? connectTls({ host, port, ...named, ...(tlsSkipsVerification && { rejectUnauthorized: false }) })
    : connectTcp({ host, port });
}

/** The commands that log in and start MONITOR. Each gets one reply, and MONITOR's output follows the last. */
function greeting({ username, password }: RedisNodeAddress): string[][] {
  const login = password === undefined ? [] : [["AUTH", ...(username === undefined ? [] : [username]), password]];
  return [...login, ["MONITOR"]];
}
