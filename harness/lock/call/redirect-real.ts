import { AsyncLocalStorage } from "node:async_hooks";
import { syncBuiltinESMExports } from "node:module";
import net from "node:net";
import tls from "node:tls";
import type { CreateLock, LockNode } from "../../contracts/lock-adapter.ts";
import { LOOPBACK_HOST } from "../../core/host-names.ts";
import { interceptConnect } from "../../core/intercept-connect.ts";
import { REDIS_PORTS } from "../../redis/default-address.ts";
import { addressIn } from "../../simulation/real/redirect.ts";
import { withoutEncryption } from "../../simulation/scene/tls.ts";
import type { RedisAuthProxy } from "./login-relay.ts";
import { hasNonHandshakeCommand, setMissingEnv } from "./own-address.ts";
import { emulateRedisRestApi } from "./rest/fetch.ts";

type Address = Pick<LockNode, "host" | "port">;

interface Redirection {
  to: Address;
  /**
   * The local proxy that adds TLS, credentials and a database number to redirected connections, if the test's Redis
   * needs them.
   */
  relay?: RedisAuthProxy | undefined;
  /** The run's own servers. Connections to them are not redirected. */
  given: readonly Address[];
  /**
   * True if the lock's module implements Holdfast's adapter interface. It may use other services too, so only
   * connections that appear to be for Redis are redirected.
   */
  isAdapter: boolean;
  /**
   * True if the user's job or queue runs in this process and must reach its own servers. Only connections opened inside
   * `runInLockContext` are then redirected.
   */
  sharesProcess: boolean;
  /** The environment variables that point the lock at Redis. See `chooseRedisEnv`. */
  variables: NodeJS.ProcessEnv;
  onOwnAddress?(): void;
  /**
   * Called with a redirected connection's original address when it sends its first Redis command after the handshake.
   */
  onUse(host: string, port: number): void;
}

const REDIS_PACKAGE = /node_modules[/\\](@redis|ioredis|iovalkey|redis\d*)[/\\]/;

let current: Redirection | undefined;
let restore = (): void => {};
/**
 * Marks the lock's async context. AsyncLocalStorage slows every promise in the process, so it is used only with
 * `sharesProcess`.
 */
const inLock = new AsyncLocalStorage<true>();

/**
 * Redirects a lock's connections to the run's Redis, whatever their address. Call it after
 * `identifyConnectionsToProxy`, which needs the new address.
 */
export function redirectLockConnections(redirection: Redirection): void {
  current = redirection;
  // Set variables such as REDIS_URL for the lock, unless the user's job runs in this process too and would mistake them
  // for its own server.
  const withdrawAddress = redirection.sharesProcess ? undefined : setMissingEnv(redirection.variables);
  const restoreFetch = emulateRedisRestApi(() =>
    redirection.sharesProcess && !inLock.getStore() ? undefined : process,
  );
  const stopIntercepting = interceptConnect(net.Socket.prototype, (socket, destination) => {
    if (!shouldRedirect([destination], redirection)) return undefined;
    const { host, port } = addressIn([destination]);
    redirection.onOwnAddress?.();
    // Wrap the socket's `write` only on the next tick, because `connect` resets that method.
    process.nextTick(watchFirstUse, socket, () => redirection.onUse(host, port));
    redirection.relay?.admit(socket);
    return { to: { family: undefined, lookup: undefined, ...redirection.to } };
  });
  const encrypted = tls.connect;
  withoutEncryption();
  const plain = tls.connect;
  const connectTls = (...args: unknown[]) =>
    Reflect.apply(shouldRedirect(args, redirection) ? plain : encrypted, tls, args);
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

/** Stops redirecting connections, so that the worker process can be reused. */
export function stopRedirectingConnections(): void {
  if (current) restore();
  current = undefined;
}

function shouldRedirect(args: readonly unknown[], { to, given, isAdapter, sharesProcess }: Redirection): boolean {
  if (sharesProcess && !inLock.getStore()) return false;
  const { host, port } = addressIn(args);
  // Do not redirect a `tls.connect` call that only upgrades an existing socket, because it opens no new connection.
  if (port === 0 && (args[0] as tls.ConnectionOptions | undefined)?.socket) return false;
  const isSame = (other: Address) =>
    other.port === port && (other.host === host || (LOOPBACK_HOST.test(other.host) && LOOPBACK_HOST.test(host)));
  if (isSame(to) || given.some(isSame)) return false;
  return !isAdapter || REDIS_PORTS.has(port) || REDIS_PACKAGE.test(callers());
}

function watchFirstUse(socket: net.Socket, onUse: () => void): void {
  // Wrap the socket's current `write` instead of the prototype's, because write batching may have replaced it.
  const { write } = socket;
  socket.write = (...args: unknown[]) => {
    if (hasNonHandshakeCommand(String(args[0]))) {
      socket.write = write;
      onUse();
    }
    return Reflect.apply(write, socket, args);
  };
}

/** Captures a deep stack trace, because the default ten frames may all be Node internals. */
function callers(): string {
  const { stackTraceLimit } = Error;
  Error.stackTraceLimit = 20;
  const { stack = "" } = new Error();
  Error.stackTraceLimit = stackTraceLimit;
  return stack;
}

/** Runs a function in the lock's async context, so that its connections are redirected. */
export const runInLockContext = <Value>(run: () => Value): Value =>
  current?.sharesProcess ? inLock.run(true, run) : run();

/**
 * Wraps a lock so that all its code runs in a marked async context. Its connections can then be redirected without
 * affecting the job's.
 */
export function bindToLockContext(createLock: CreateLock): CreateLock {
  if (!current?.sharesProcess) return createLock;
  return async (context) => {
    const lock = await runInLockContext(() => createLock(context));
    return new Proxy(lock, {
      get(target, name) {
        const member: unknown = Reflect.get(target, name);
        return typeof member === "function"
          ? (...args: unknown[]) => runInLockContext(() => member.apply(target, args))
          : member;
      },
    });
  };
}
