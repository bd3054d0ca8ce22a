import { AsyncLocalStorage } from "node:async_hooks";
import { syncBuiltinESMExports } from "node:module";
import net from "node:net";
import tls from "node:tls";
import type { CreateLock, LockNode } from "../../contracts/lock-adapter.ts";
import { LOCAL } from "../../core/host-names.ts";
import { interceptConnect } from "../../core/own-servers/intercept-connect.ts";
import { REDIS_PORTS } from "../../redis/default-address.ts";
import { addressIn } from "../../simulation/real/redirect.ts";
import { withoutEncryption } from "../../simulation/scene/tls.ts";
import type { LoginRelay } from "./login-relay.ts";
import { offerVariables, usesKeys } from "./own-address.ts";
import { answerRestCalls } from "./rest/fetch.ts";

type Address = Pick<LockNode, "host" | "port">;

interface Redirection {
  to: Address;
  /** Present if `to` is the address of this relay. */
  relay?: LoginRelay | undefined;
  /** The servers of the run. Connections to them stay as they are. */
  given: readonly Address[];
  /** True: an adapter may use other services, so only what looks like a client of Redis is redirected. */
  isAdapter: boolean;
  /** True: a job or a queue of the user runs here too, and keeps its servers. Only what `asLock` starts is redirected. */
  sharesProcess: boolean;
  /** See `chooseVariables`. */
  variables: NodeJS.ProcessEnv;
  onOwnAddress?(): void;
  /** A redirected connection has sent its first command for a key. */
  onUse(host: string, port: number): void;
}

const REDIS_PACKAGE = /node_modules[/\\](@redis|ioredis|iovalkey|redis\d*)[/\\]/;

let current: Redirection | undefined;
let restore = (): void => {};
/** It slows every promise of the process, so it is used only with `sharesProcess`. */
const inLock = new AsyncLocalStorage<true>();

/** Leads the connections of a lock to the run's Redis, whatever address they name. Call it after `markConnections`, which needs the new address. */
export function redirectLock(redirection: Redirection): void {
  current = redirection;
  // A job of the user would take this address for its own server.
  const withdrawAddress = redirection.sharesProcess ? undefined : offerVariables(redirection.variables);
  const restoreFetch = answerRestCalls(() => (redirection.sharesProcess && !inLock.getStore() ? undefined : process));
  const stopIntercepting = interceptConnect(net.Socket.prototype, (socket, destination) => {
    if (!isOwnAddress([destination], redirection)) return undefined;
    const { host, port } = addressIn([destination]);
    redirection.onOwnAddress?.();
    // `connect` resets the socket's `write`.
    process.nextTick(watchFirstUse, socket, () => redirection.onUse(host, port));
    redirection.relay?.admit(socket);
    return { to: { family: undefined, lookup: undefined, ...redirection.to } };
  });
  const encrypted = tls.connect;
  withoutEncryption();
  const plain = tls.connect;
  const connectTls = (...args: unknown[]) =>
    Reflect.apply(isOwnAddress(args, redirection) ? plain : encrypted, tls, args);
  Object.assign(tls, { connect: connectTls });
  syncBuiltinESMExports();
  restore = () => {
    withdrawAddress?.();
    restoreFetch();
    redirection.relay?.close();
    stopIntercepting();
    Object.assign(tls, { connect: encrypted });
    syncBuiltinESMExports();
  };
}

/** For a process that is used again. */
export function endRedirection(): void {
  if (current) restore();
  current = undefined;
}

function isOwnAddress(args: readonly unknown[], { to, given, isAdapter, sharesProcess }: Redirection): boolean {
  if (sharesProcess && !inLock.getStore()) return false;
  const { host, port } = addressIn(args);
  // An upgrade to TLS opens no connection.
  if (port === 0 && (args[0] as tls.ConnectionOptions | undefined)?.socket) return false;
  const isSame = (other: Address) =>
    other.port === port && (other.host === host || (LOCAL.test(other.host) && LOCAL.test(host)));
  if (isSame(to) || given.some(isSame)) return false;
  return !isAdapter || REDIS_PORTS.has(port) || REDIS_PACKAGE.test(callers());
}

function watchFirstUse(socket: net.Socket, onUse: () => void): void {
  // `batchWrites` may have replaced the socket's `write` already.
  const { write } = socket;
  socket.write = (...args: unknown[]) => {
    if (usesKeys(String(args[0]))) {
      socket.write = write;
      onUse();
    }
    return Reflect.apply(write, socket, args);
  };
}

/** The usual ten frames may end within Node. */
function callers(): string {
  const { stackTraceLimit } = Error;
  Error.stackTraceLimit = 20;
  const { stack = "" } = new Error();
  Error.stackTraceLimit = stackTraceLimit;
  return stack;
}

/** Runs code of the lock. */
export const asLock = <Value>(run: () => Value): Value => (current?.sharesProcess ? inLock.run(true, run) : run());

/** Lets `createLock` and the methods of its lock run through `asLock`. */
export function createAsLock(createLock: CreateLock): CreateLock {
  if (!current?.sharesProcess) return createLock;
  return async (context) => {
    const lock = await asLock(() => createLock(context));
    return new Proxy(lock, {
      get(target, name) {
        const member: unknown = Reflect.get(target, name);
        return typeof member === "function" ? (...args: unknown[]) => asLock(() => member.apply(target, args)) : member;
      },
    });
  };
}
