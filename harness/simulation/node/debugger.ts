import type { Session } from "node:inspector";
import { pathToFileURL } from "node:url";
import type { Breakpoint } from "../../traffic/places/origins.ts";
import type { VirtualTime } from "../time/virtual-time.ts";

/** The RPC methods with which the parent prepares this process for a debugger. */
export const debuggee = {
  /** Opens the inspector and returns its URL, or undefined if the port is in use. */
  async openInspector(port: number): Promise<string | undefined> {
    const inspector = process.getBuiltinModule("node:inspector");
    // Whoever reaches the inspector can run any code. So it listens on loopback alone.
    inspector.open(port, "127.0.0.1");
    return inspector.url();
  },

  async waitForDebugger(): Promise<void> {
    process.getBuiltinModule("node:inspector").waitForDebugger();
  },
};

const TIME = "holdfast.time";
let session: Session | undefined;

/**
 * Sets a conditional breakpoint at each call site, which fires only during the given simulation event. The attached
 * debugger then stops in the code under test, just before the call.
 */
export function stopAt(stops: readonly Breakpoint[], time: VirtualTime): void {
  // Breakpoint conditions run in the user's scope, which has a separate `globalThis`. So expose the clock on the shared
  // `Symbol` instead.
  Reflect.set(Symbol, Symbol.for(TIME), time);
  session?.disconnect();
  session = new (process.getBuiltinModule("node:inspector").Session)();
  session.connect();
  session.post("Debugger.enable");
  const isSameCall = (one: Breakpoint, other: Breakpoint) =>
    one.file === other.file && one.line === other.line && one.column === other.column;
  for (const stop of stops) {
    // V8 allows only one breakpoint per source location, so combine all of the location's events into one condition.
    const events = stops.filter((other) => isSameCall(stop, other)).map(({ event }) => event);
    session.post(
      "Debugger.setBreakpointByUrl",
      {
        url: pathToFileURL(stop.file).href,
        lineNumber: stop.line - 1,
        columnNumber: stop.column - 1,
        condition: `[${events}].includes(Symbol[Symbol.for("${TIME}")].eventsRun)`,
      },
      () => {},
    );
  }
}
