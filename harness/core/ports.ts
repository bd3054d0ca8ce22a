// Finds free TCP ports and reserves them, so that a concurrent run cannot take a port while its server is down.

import { randomInt } from "node:crypto";
import { createSocket, type Socket } from "node:dgram";
import { once } from "node:events";
import { createServer } from "node:net";

/**
 * Ports are chosen below the ephemeral range (from 32768 on Linux, 49152 elsewhere). An ephemeral port could be taken
 * while its server restarts, and a client that keeps reconnecting to it can end up connected to itself.
 */
const LOWEST = 20_000;
const HIGHEST = 31_999;
const MAX_TRIES = 200;
const LOOPBACK = "127.0.0.1";

const givenOut = new Set<number>();

export interface ReservedPort {
  port: number;
  release(): void;
}

/**
 * Picks a free TCP port that this process has never used. Until `release`, binding the same UDP port marks it as taken
 * for other runs.
 */
export async function reservePort(host = LOOPBACK, draw = () => randomInt(LOWEST, HIGHEST + 1)): Promise<ReservedPort> {
  for (let attempt = 0; attempt < MAX_TRIES; attempt++) {
    const port = draw();
    if (givenOut.has(port)) continue;
    givenOut.add(port);
    const reserved = await tryReservePort(port, host);
    if (reserved) return reserved;
  }
  throw new Error(`No free port was found between ${LOWEST} and ${HIGHEST}.`);
}

/** Reserves this port. Undefined if it is in use, or if another run has reserved it. */
export async function tryReservePort(port: number, host = LOOPBACK): Promise<ReservedPort | undefined> {
  const socket = createSocket("udp4").unref();
  if (!(await isReservedByOther(socket, port)) && (await isPortFree(host, port)))
    return { port, release: () => void socket.close() };
  socket.close();
  return undefined;
}

/** Finds a free port without keeping it reserved. The caller must retry if another process binds the port first. */
export async function freePort(host = LOOPBACK): Promise<number> {
  const { port, release } = await reservePort(host);
  release();
  return port;
}

/**
 * Reserves a TCP port by binding the UDP port of the same number. True if another run holds it; false if a sandbox
 * forbids UDP.
 */
const isReservedByOther = (socket: Socket, port: number): Promise<boolean> =>
  new Promise((resolve) => {
    socket.on("error", ({ code }: NodeJS.ErrnoException) => resolve(code === "EADDRINUSE"));
    socket.bind({ port, address: LOOPBACK, exclusive: true }, () => resolve(false));
  });

/** Opens a TCP listener and closes it again. Rejects if the address cannot be used. */
export async function assertCanListen(host: string, port = 0): Promise<void> {
  const server = createServer().listen({ host, port, exclusive: true });
  await once(server, "listening");
  await once(server.close(), "close");
}

export const isPortFree = (host: string, port = 0): Promise<boolean> =>
  assertCanListen(host, port).then(
    () => true,
    () => false,
  );
