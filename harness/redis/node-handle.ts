import { isIP } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import type { Redis } from "ioredis";
import type { RedisNodeAddress } from "../core/redis-url.ts";
import type { RedisServer } from "./server.ts";
import { readInfoField, roleOf } from "./server-info.ts";

/** A handle through which faults control one Redis server of the run, which may be a replica. */
export interface RedisNodeHandle {
  /** The node's name in the fault language, such as `node:1`. */
  readonly name: string;
  /** False for the user's own server, which the run must not stop, flush or reconfigure. */
  readonly owned: boolean;
  readonly version: string;
  /** The address of the server itself, for traces and the load generator. */
  readonly direct: RedisNodeAddress;
  /** The address for clients, replicas and sentinels: that of the proxy, if there is one. */
  readonly address: RedisNodeAddress;
  /** A client that is connected to the server itself, not through the proxy. */
  readonly admin: Redis;
  /** Present if the run has started the server. */
  readonly server?: RedisServer;
  pause(): Promise<void>;
  resume(): Promise<void>;
}

/** The part of the fault proxy that is needed to put Redis nodes behind it. */
export interface NodeNetwork {
  /** Opens a proxy port for a node, and resolves with the address that clients must use instead of the node's own. */
  addNode(node: { name: string; upstream: Upstream }): Promise<{ host: string; port: number }>;
  /** Returns the source address by which the proxy recognizes a node or sentinel, such as `127.0.2.1` for `node:1`. */
  sourceAddress?(name: string): string;
}

export type Upstream = { host: string; port: number } | { path: string };

export async function ownedNode(server: RedisServer, network: NodeNetwork | undefined): Promise<RedisNodeHandle> {
  const { name, version, admin, host, port, password } = server;
  const direct = { host, port, db: 0, ...(password && { password }) };
  const address = network ? { ...direct, ...(await network.addNode({ name, upstream: { host, port } })) } : direct;
  return { name, owned: true, version, direct, address, admin, server, pause: server.pause, resume: server.resume };
}

export async function externalNode(
  node: { name: string; version: string; direct: RedisNodeAddress; admin: Redis },
  network: NodeNetwork | undefined,
): Promise<RedisNodeHandle> {
  const { name, direct } = node;
  const upstream = direct.path === undefined ? { host: direct.host, port: direct.port } : { path: direct.path };
  // The address behind the proxy keeps the credentials and database, but not a Unix socket's path, because the proxy
  // listens on a port.
  const { path: _, ...without } = direct;
  // Verify TLS against the server's host name instead of the proxy's. An IP address is not allowed as a TLS server
  // name.
  const certified = direct.tls && !isIP(direct.host) ? { tlsServerName: direct.host } : {};
  const address = network ? { ...without, ...certified, ...(await network.addNode({ name, upstream })) } : direct;
  const refuse = () => Promise.reject(new Error(`${name} is an external server: it cannot be stopped`));
  return { ...node, owned: false, address, pause: refuse, resume: refuse };
}

const SYNC_TIMEOUT_MS = 20_000;

/**
 * Configures a primary and its replicas, and waits until they are in sync. The replicas' own keys are discarded.
 * @throws Error if a replica is not in sync within 20 s
 */
export async function arrangeReplication(
  primary: RedisNodeHandle,
  replicas: readonly RedisNodeHandle[],
): Promise<void> {
  await Promise.all([primary, ...replicas].map(announce));
  if ((await roleOf(primary.admin)) !== "master") {
    await primary.admin.replicaof("NO", "ONE");
    await disconnectClients(primary);
  }
  await Promise.all(
    replicas.map(async ({ admin }) => {
      const { host, port } = primary.address;
      if (await follows(admin, host, port)) return;
      await admin.replicaof(host, port);
      await disconnectClients({ admin });
    }),
  );
  await waitForReplicaSync(primary, replicas);
  // Save the configuration, so that a restarted server keeps its role.
  await Promise.all([primary, ...replicas].map(({ admin }) => admin.config("REWRITE")));
}

/** Waits until every replica has everything that the primary has written so far. */
export async function waitForReplicaSync(
  primary: RedisNodeHandle,
  replicas: readonly RedisNodeHandle[],
): Promise<void> {
  const deadline = performance.now() + SYNC_TIMEOUT_MS;
  for (const { name, admin } of replicas) {
    // Query the primary in every iteration, because its replication id changes when its first replica connects.
    for (;;) {
      const wanted = await primary.admin.info("replication");
      if (isInStep(await admin.info("replication"), wanted)) break;
      if (performance.now() > deadline) {
        throw new Error(`${name} is not in sync with ${primary.name} after ${SYNC_TIMEOUT_MS / 1000} s`);
      }
      await sleep(10);
    }
  }
}

/**
 * Whether a replica is connected and has all of its primary's data. The replication ids must match too, because a
 * restarted primary gets a new one.
 */
function isInStep(replica: string, primary: string): boolean {
  return (
    readInfoField(replica, "master_replid") === readInfoField(primary, "master_replid") &&
    readInfoField(replica, "master_link_status") === "up" &&
    readInfoField(replica, "master_sync_in_progress") === "0" &&
    Number(readInfoField(replica, "slave_repl_offset")) >= Number(readInfoField(primary, "master_repl_offset"))
  );
}

async function follows(admin: Redis, host: string, port: number): Promise<boolean> {
  const info = await admin.info("replication");
  return readInfoField(info, "master_host") === host && readInfoField(info, "master_port") === String(port);
}

/**
 * Closes the connections of clients, as Sentinel does after a change of roles. Clients then look for the primary again.
 */
async function disconnectClients({ admin }: Pick<RedisNodeHandle, "admin">): Promise<void> {
  await admin.call("CLIENT", "KILL", "TYPE", "normal");
}

async function announce({ admin, address }: RedisNodeHandle): Promise<void> {
  await admin.config("SET", "replica-announce-ip", address.host);
  await admin.config("SET", "replica-announce-port", String(address.port));
}
