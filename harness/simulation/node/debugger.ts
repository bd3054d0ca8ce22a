import type { Session } from "node:inspector";
import { pathToFileURL } from "node:url";
import type { Breakpoint } from "../../traffic/places/origins.ts";
import type { VirtualTime } from "../time/virtual-time.ts";

/** The functions of a process that a debugger is to attach to. */
export const debuggee = {
  /** Returns the address. Undefined: the port is not free. */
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

/** Sets a breakpoint at each call, for its event alone. The debugger that is attached then stops in the code under test, before the call. */
export function stopAt(stops: readonly Breakpoint[], time: VirtualTime): void {
  // A condition runs in the scope of the user's code, which has its own `globalThis`.
  Reflect.set(Symbol, Symbol.for(TIME), time);
  session?.disconnect();
  session = new (process.getBuiltinModule("node:inspector").Session)();
  session.connect();
  session.post("Debugger.enable");
  const isSameCall = (one: Breakpoint, other: Breakpoint) =>
    one.file === other.file && one.line === other.line && one.column === other.column;
  for (const stop of stops) {
    // V8 takes one breakpoint for a place, and refuses the others.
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
