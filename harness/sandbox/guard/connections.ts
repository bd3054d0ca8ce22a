// Lets a process connect only to the run's own servers, and to those that the user named.
import dgram from "node:dgram";
import { errorMonitor } from "node:events";
import net from "node:net";
import { join, resolve } from "node:path";
import { normalizeHostPort } from "../../core/host-names.ts";
import { type ConnectDestination, interceptConnect } from "../../core/intercept-connect.ts";
import { tryOr } from "../../core/try-or.ts";
import { REFUSED_PORT, SANDBOX_FILES, type SandboxSettings } from "../current.ts";
import type { ProtectedServers } from "../refusal.ts";
import type { ServerKind } from "../servers/addresses.ts";
import { isWithin, resolveLinks } from "./files.ts";
import { logInBeforeFirstCommand } from "./redis-login.ts";
import { isOwnCall, listCallers, realFs, recordRefusal } from "./report.ts";

const CLIENTS: Readonly<Record<ServerKind, RegExp>> = {
  redis: /\/node_modules\/(@redis|ioredis|iovalkey|redis)\//,
  postgres: /\/node_modules\/(pg|postgres)\//,
};
const USUAL_PORTS: Readonly<Record<string, ServerKind>> = { 5432: "postgres", 6379: "redis" };
const STUB_ADDRESSES = /^(127|11)\.78\./;
const UNREACHABLE = /^(ECONNREFUSED|ENETUNREACH|EHOSTUNREACH|EAI_AGAIN|ENOTFOUND|ENOTSOCK|EADDRNOTAVAIL)$/;

const readEndpoint = ({ host, port, path }: ConnectDestination): string =>
  path ? resolveLinks(resolve(String(path))) : normalizeHostPort(String(host || "localhost"), Number(port));

export function guardConnections(settings: SandboxSettings): void {
  const { folder, network, allowed } = settings;
  const read = (...names: string[]) => tryOr(() => realFs.readFileSync(join(folder, ...names), "utf8"), undefined);

  function findServerKind(endpoint: string, callers: readonly string[]) {
    const { kinds = [], endpoints = {} }: Partial<ProtectedServers> = JSON.parse(
      read(SANDBOX_FILES.protectedServers) || "{}",
    );
    const client = kinds.find((kind) => callers.some((place) => CLIENTS[kind].test(place)));
    const kind = endpoints[endpoint] ?? client ?? USUAL_PORTS[endpoint.split(":").at(-1)!];
    return kinds.find((one) => one === kind);
  }

  interceptConnect(net.Socket.prototype, (socket, destination) => {
    // Node rejects a missing or invalid port itself.
    if (!destination.path && !(Number(destination.port) > 0)) return undefined;
    const target = readEndpoint(destination);
    if (allowed.includes(target) || isWithin(target, folder)) return undefined;
    const isLocal = target.startsWith("localhost:");
    const noted = isLocal ? read(SANDBOX_FILES.ports, String(destination.port)) : undefined;
    const bound = noted === REFUSED_PORT ? undefined : noted;
    if (bound !== undefined && network !== "private") {
      // `localhost` also resolves to ::1, where the same port may belong to one of the user's servers.
      const isAmbiguous = bound === "127.0.0.1" && !net.isIPv4(String(destination.host));
      return {
        ...(isAmbiguous && { to: { host: bound, family: undefined } }),
        // `connect` resets the socket's `write`, so the login is installed after it.
        afterConnectCall() {
          if (read(SANDBOX_FILES.redisLogin) !== undefined && !isOwnCall(listCallers(), settings))
            logInBeforeFirstCommand(socket, settings.redisPassword);
        },
      };
    }
    if (bound !== undefined || read(SANDBOX_FILES.servers, encodeURIComponent(target)) !== undefined) return undefined;
    const callers = listCallers();
    if (isOwnCall(callers, settings)) return undefined;
    const server = findServerKind(target, callers);
    const record = () => recordRefusal({ action: "connect", target, server }, callers, settings);
    // A network namespace cannot refuse a socket that has a path, and `sockets.ts` may not have found it.
    const isOutsideSocket = target.startsWith("/") && realFs.existsSync(target) && !isBoundInNamespace(target);
    if (network === "private" && !isOutsideSocket && noted !== REFUSED_PORT) {
      const onError = ({ code = "" }: NodeJS.ErrnoException) => UNREACHABLE.test(code) && record();
      // A program in another language has bound this port. Earlier attempts, while it was starting, were no refusals.
      if (isLocal) socket.once("connect", () => notePort(folder, Number(destination.port), socket.remoteAddress ?? ""));
      socket.once(errorMonitor as never, onError);
    } else if (network !== "host" || server)
      return { refuse: () => Object.assign(new Error(record()), { code: "ECONNREFUSED", syscall: "connect" }) };
    return undefined;
  });
  registerListeners(folder);
  if (network === "guarded") dropDatagrams();
}

/** Whether a process of this network namespace has bound a socket, perhaps under a relative path. */
function isBoundInNamespace(path: string): boolean {
  const table = tryOr(() => realFs.readFileSync("/proc/net/unix", "utf8"), "");
  return [...table.matchAll(/^\S+:(?: +\S+){6} (.+)$/gm)].some(([, bound = ""]) =>
    bound.startsWith("/") ? resolveLinks(bound) === path : path.endsWith(`/${bound.replace(/^(\.\.?\/)+/, "")}`),
  );
}

/** The folder is gone if the run has just ended. */
const note = (file: string, text: string): void => tryOr(() => realFs.writeFileSync(file, text), undefined);

/** The stubs listen on well-known ports of an address of their own. Those ports of localhost are still refused. */
function notePort(folder: string, port: number, address: string): void {
  if (!STUB_ADDRESSES.test(address)) note(join(folder, SANDBOX_FILES.ports, String(port)), address);
}

/** Notes each port and socket that a process binds. What the run can bind is not one of the user's servers. */
function registerListeners(folder: string): void {
  const listen = Reflect.get(net.Server.prototype, "_listen2");
  Reflect.set(net.Server.prototype, "_listen2", function (this: net.Server, ...args: unknown[]) {
    // A simulated server has its handle already, and binds no real port.
    const isReal = !Reflect.get(this, "_handle");
    Reflect.apply(listen, this, args);
    const bound = isReal ? this.address() : null;
    if (!bound || !this.listening) return;
    if (typeof bound !== "string") return notePort(folder, bound.port, bound.address);
    note(join(folder, SANDBOX_FILES.servers, encodeURIComponent(readEndpoint({ path: bound }))), "");
  });
}

/** UDP has no connection to refuse, and its senders expect no answer. */
function dropDatagrams(): void {
  dgram.Socket.prototype.send = (...args: unknown[]) => {
    const done = args.at(-1);
    if (typeof done === "function") process.nextTick(done, null, 0);
  };
}
