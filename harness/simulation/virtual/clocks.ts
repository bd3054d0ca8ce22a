import perfHooks, { type PerformanceEntry } from "node:perf_hooks";
import { getOrCompute } from "../../core/remembered.ts";
import { replace } from "../node/escapes.ts";
import { makeHrtime } from "../node/replace-globals.ts";
import { currentSimulation } from "../time/current-simulation.ts";
import type { VirtualTime } from "../time/virtual-time.ts";
import { currentProgram } from "./process-globals.ts";

/** These parts of Node read a true clock themselves, without `Date.now` or `performance.now`. */
export function simulateInnerClocks(): void {
  simulateIntl();
  simulateMarks();
  simulateEventTimes();
  simulateLoopDelay();
  tickHrtime();
}

/** Code takes no virtual time, so each sample of the event loop's delay is just the time between two samples. */
function simulateLoopDelay(): void {
  replace(perfHooks, "monitorEventLoopDelay", ([options]) => {
    const { resolution: everyMs = 10 } = Object(options);
    const histogram = perfHooks.createHistogram();
    let sampledMs: number | undefined;
    const turn = (isOn: boolean) => () => {
      const wasOn = sampledMs !== undefined;
      sampledMs = isOn ? (sampledMs ?? performance.now()) : undefined;
      return wasOn !== isOn;
    };
    // A timer for each sample would make every schedule slow. So the samples are taken when somebody looks.
    return new Proxy(Object.assign(histogram, { enable: turn(true), disable: turn(false) }), {
      get(_, name) {
        for (; sampledMs !== undefined && sampledMs + everyMs <= performance.now(); sampledMs += everyMs)
          histogram.record(everyMs * 1e6);
        const member: unknown = Reflect.get(histogram, name);
        return typeof member === "function" ? member.bind(histogram) : member;
      },
    });
  });
}

const TICK_NS = 1_000;
/** Beyond this, `hrtime` waits for virtual time. */
const MOST_AHEAD_NS = 1_000_000;

/** Code takes no virtual time. But programs use `hrtime` as an id, such as a member of a sorted set, so each reading takes a moment. */
function tickHrtime(): void {
  const lastNs = new WeakMap<VirtualTime, number>();
  const readNs = (): number => {
    const { time } = currentSimulation();
    if (!currentProgram()) return time.nowNs;
    const nextNs = (lastNs.get(time) ?? -TICK_NS) + TICK_NS;
    const ns = Math.min(Math.max(time.nowNs, nextNs), time.nowNs + MOST_AHEAD_NS);
    lastNs.set(time, ns);
    return ns;
  };
  Object.assign(process, { hrtime: makeHrtime(readNs) });
}

function simulateIntl(): void {
  const { prototype } = Intl.DateTimeFormat;
  const trueFormat = Object.getOwnPropertyDescriptor(prototype, "format")!.get!;
  const trueParts = prototype.formatToParts;
  const orNow = (date: Date | number | undefined) => (date === undefined ? Date.now() : date);
  Object.defineProperty(prototype, "format", {
    get() {
      const format = trueFormat.call(this);
      return (date?: Date | number) => format(orNow(date));
    },
  });
  prototype.formatToParts = function (date) {
    return trueParts.call(this, orNow(date));
  };
}

const ENTRIES = Symbol("performance entries");

/** The marks and measures of the present process. Node has one list for the thread, which stays empty. */
const entries = () => getOrCompute(currentProgram()?.globals ?? new Map(), ENTRIES, () => []) as PerformanceEntry[];

interface Span {
  start?: string | number | undefined;
  end?: string | number | undefined;
  duration?: number;
}

function simulateMarks(): void {
  const [mark, measure, clearMeasures] = [
    PerformanceMark,
    performance.measure.bind(performance),
    performance.clearMeasures.bind(performance),
  ];
  const find = (name?: string, type?: string) =>
    entries()
      .filter((entry) => (name ?? entry.name) === entry.name && (type ?? entry.entryType) === entry.entryType)
      .sort((a, b) => a.startTime - b.startTime);
  const keep = (entry: PerformanceEntry) => {
    entries().push(entry);
    return entry;
  };
  const clear = (type: string) => (name?: string) => {
    const gone = new Set(find(name, type));
    currentProgram()?.globals.set(
      ENTRIES,
      entries().filter((entry) => !gone.has(entry)),
    );
  };
  // An unknown name goes to Node, which throws its error.
  const toMs = (at: Span["start"]) => (typeof at === "string" ? (find(at, "mark").at(-1)?.startTime ?? at) : at);
  Object.assign(performance, {
    mark: (name: string, options?: object) =>
      keep(Reflect.construct(mark, [name, { startTime: performance.now(), ...options }])),
    measure(name: string, from?: string | Span, to?: string) {
      const span: Span = typeof from === "object" ? { end: to, ...from } : { start: from, end: to };
      const end = toMs(span.end) ?? (span.duration === undefined ? performance.now() : undefined);
      const entry = measure(name, { ...span, start: toMs(span.start), end } as object);
      clearMeasures(name);
      return keep(entry);
    },
    getEntries: () => find(),
    getEntriesByName: find,
    getEntriesByType: (type: string) => find(undefined, type),
    clearMarks: clear("mark"),
    clearMeasures: clear("measure"),
  });
}

/** An event that Node itself makes gets the time at which it is first asked for it. */
function simulateEventTimes(): void {
  const timesMs = new WeakMap<object, number>();
  const stamp = (event: object) => getOrCompute(timesMs, event, () => performance.now());
  Object.defineProperty(Event.prototype, "timeStamp", {
    get() {
      return stamp(this);
    },
  });
  for (const name of ["Event", "CustomEvent"]) {
    replace(globalThis, name, (_, real) => {
      const event = real() as object;
      stamp(event);
      return event;
    });
  }
}
