import { inspect } from "node:util";

/**
 * A base class that hides simulator internals from `JSON.stringify` and `util.inspect`. Sockets and timers reference
 * those internals, and programs log them or, like NestJS, hash them. The result must not depend on the simulation's
 * changing state.
 */
export class Opaque {
  toJSON(): undefined {
    return undefined;
  }

  [inspect.custom](): string {
    return "[simulated]";
  }
}
