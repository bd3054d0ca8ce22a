import { inspect } from "node:util";

/**
 * A part of the simulator that sockets and timers refer to. Programs print those, and NestJS hashes a client with its socket.
 * Neither may see the state of the whole simulation, which changes with each random number.
 */
export class Opaque {
  toJSON(): undefined {
    return undefined;
  }

  [inspect.custom](): string {
    return "[simulated]";
  }
}
