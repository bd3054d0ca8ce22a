import perfHooks, { type PerformanceEntry } from "node:perf_hooks";
import { replace } from "../node/escapes.ts";
import { makeHrtime } from "../node/replace-globals.ts";
import { currentSimulation } from "../time/current-simulation.ts";
import type { VirtualTime } from "../time/virtual-time.ts";
import { currentProgram } from "./process-globals.ts";

/** Patches the Node APIs that read the real clock natively, bypassing `Date.now` and `performance.now`. */
export function simulateInnerClocks(): void {
  simulateIntl();
  simulateMarks();
  simulateEventTimes();
  simulateLoopDelay();
  tickHrtime();
}

/** Simulates `monitorEventLoopDelay`. Code takes no virtual time, so every sample equals the sampling interval. */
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
    // Record the samples lazily when the histogram is read, because a timer per sample would slow down every schedule.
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
/** The most that repeated `hrtime` readings may run ahead of virtual time. */
const MAX_AHEAD_NS = 1_000_000;

/**
 * Makes each `hrtime` reading slightly later than the last. Code takes no virtual time, but programs use `hrtime` as a
 * unique id, for example in sorted sets.
 */
function tickHrtime(): void {
  const lastNs = new WeakMap<VirtualTime, number>();
  const readNs = (): number => {
    const { time } = currentSimulation();
    if (!currentProgram()) return time.nowNs;
    const nextNs = (lastNs.get(time) ?? -TICK_NS) + TICK_NS;
    const ns = Math.min(Math.max(time.nowNs, nextNs), time.nowNs + MAX_AHEAD_NS);
    lastNs.set(time, ns);
    return ns;
  };
  Object.assign(process, { hrtime: makeHrtime(readNs) });
}

function simulateIntl(): void {
  const { prototype } = Intl.DateTimeFormat;
  const trueFormat = Object.getOwnPropertyDescriptor(prototype, "format")!.get!;
  const trueParts = prototype.formatToParts;
  const orNow = <Time>(time: Time | undefined) => (time === undefined ? Date.now() : time);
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

/**
 * The current simulated process's performance marks and measures. Node's own list is shared by the thread, so it is
 * kept empty.
 */
const entries = () =>
  (currentProgram()?.globals ?? new Map()).getOrInsertComputed(ENTRIES, () => []) as PerformanceEntry[];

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
  // Resolves a mark's name to its time. An unknown name is passed through, so that Node throws its usual error.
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

/**
 * Puts `Event.timeStamp` on virtual time. Events that Node creates internally are stamped when the property is first
 * read.
 */
function simulateEventTimes(): void {
  const timesMs = new WeakMap<object, number>();
  const stamp = (event: object) => timesMs.getOrInsertComputed(event, () => performance.now());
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
