import type { ByteConnection } from "../../core/wire.ts";
import type { SocketWatcher } from "../../traffic/places/calls.ts";
import { Opaque } from "../time/opaque.ts";
import type { VirtualProcess, VirtualTime } from "../time/virtual-time.ts";

/** One end of a connection. The other end calls these functions. */
export interface VirtualEndpoint extends ByteConnection {
  readonly process: VirtualProcess;
  /** The ephemeral port, on the client side only. Together with the process's address, it identifies the connection. */
  readonly localPort?: number | undefined;
}

/** A server that listens on a simulated port. */
export interface Listener {
  readonly process: VirtualProcess;
  /** Accepts a connection, and returns the server's end. */
  accept(client: VirtualEndpoint): VirtualEndpoint;
}

/** The network of a simulation. Each packet has a random delay. Packets in one direction keep their order. */
export class VirtualNetwork extends Opaque {
  readonly listeners = new Map<number, Listener>();
  /** Unix sockets are simulated as TCP ports. This maps each socket path to its port. */
  readonly portsOfPaths = new Map<string, number>();
  /** The local port of the last connection that a client made. */
  lastClientPort = 40_000;
  /** The last port number that was invented for an accepted client, because that client had no `localPort`. */
  lastUnnamedPort = 50_000;
  watcher: SocketWatcher | undefined;
  private lastPort = 20_000;
  private readonly time: VirtualTime;
  private readonly random: () => number;

  constructor(time: VirtualTime, random: () => number) {
    super();
    this.time = time;
    this.random = random;
  }

  /** Returns the server that listens at this address, or undefined if the connection is to be refused. */
  listenerAt(_host: string, port: number, _from: VirtualProcess, _speaksHttp = false): Listener | undefined {
    return this.listeners.get(port);
  }

  /** Returns the function that frees the port. */
  listen(port: number, listener: Listener): () => void {
    this.listeners.set(port, listener);
    return () => this.listeners.delete(port);
  }

  freePort(): number {
    return ++this.lastPort;
  }

  /**
   * Delivers a packet by calling `arrive` in the process `to` after a random delay. Packets in one direction of a
   * connection stay in order.
   */
  send(way: PacketOrder, to: VirtualProcess, arrive: () => void): void {
    const tookNs = MIN_DELAY_NS + Math.floor(this.random() * VARIED_DELAY_NS);
    way.lastNs = Math.max(way.lastNs, this.time.nowNs + tookNs);
    this.time.at(way.lastNs, arrive, to);
  }

  /**
   * Calls `answer` in another simulated process, and sends the result back, both with a packet delay. A stopped or
   * exited process does not answer.
   */
  ask<Value>(other: VirtualProcess, answer: () => Value | Promise<Value>): Promise<Value> {
    const asking = this.time.current;
    return new Promise((resolve, reject) => {
      const goBack = (settle: () => void) => this.send({ lastNs: 0 }, asking, settle);
      this.send({ lastNs: 0 }, other, () => {
        try {
          const value = answer();
          if (value instanceof Promise) {
            value.then(
              (each) => goBack(() => resolve(each)),
              (error: unknown) => goBack(() => reject(error)),
            );
          } else goBack(() => resolve(value));
        } catch (error) {
          goBack(() => reject(error));
        }
      });
    });
  }
}

/**
 * One direction of a connection. It stores the last packet's arrival time, so that later packets cannot overtake it.
 */
export interface PacketOrder {
  lastNs: number;
}

/**
 * The shortest delay of a packet between two processes of a machine: through the loopback interface and two event
 * loops.
 */
const MIN_DELAY_NS = 30_000;

const VARIED_DELAY_NS = 70_000;
export const MEAN_ROUND_TRIP_MS = (2 * MIN_DELAY_NS + VARIED_DELAY_NS) / 1e6;
