import { EventEmitter } from "node:events";
import { expect, onTestFinished, test, vi } from "vitest";
import { endWithNpm, watchSignals } from "../../harness/cli/signals.ts";

function watched() {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const target = new EventEmitter();
  const log: string[] = [];
  const watch = watchSignals(target as unknown as NodeJS.Process, {
    tell: (text) => log.push(text),
    exit: (code) => log.push(`exit ${code}`),
  });
  onTestFinished(() => watch.stop());
  return { target, log, watch };
}

test("the first SIGINT starts a graceful shutdown", () => {
  const { target, log, watch } = watched();
  target.emit("SIGINT");
  expect(watch.signal.aborted).toBe(true);
  expect(watch.interruptedBy()).toBe("SIGINT");
  expect(log).toEqual(["SIGINT: shutting down. The results so far are kept. A second signal exits immediately."]);
});

test("a second termination signal exits the process immediately", () => {
  const { target, log, watch } = watched();
  target.emit("SIGTERM");
  vi.advanceTimersByTime(1_000);
  target.emit("SIGINT");
  expect(log.slice(1)).toEqual(["exit 130"]);
  expect(watch.interruptedBy()).toBe("SIGTERM");
});

test("a signal that a wrapper such as timeout or npm repeats immediately counts once", () => {
  const { target, log } = watched();
  target.emit("SIGTERM");
  vi.advanceTimersByTime(999);
  target.emit("SIGTERM");
  expect(log).toHaveLength(1);
});

test("a graceful shutdown continues even if the npm shell that started Holdfast exits", () => {
  const { target } = watched();
  let parent = 7;
  const end = vi.fn();
  const environment = { npm_lifecycle_event: "npx" };
  endWithNpm({ environment, leadsGroup: false, parent: () => parent, isOrphaned: () => false, end });
  target.emit("SIGTERM");
  parent = 1;
  vi.advanceTimersByTime(10_000);
  expect(end).not.toHaveBeenCalled();
});

test("stopping the signal watcher removes its SIGINT handler", () => {
  const { target, watch } = watched();
  watch.stop();
  expect(target.listenerCount("SIGINT")).toBe(0);
  expect(watch.signal.aborted).toBe(false);
});

test.each([
  ["by npx", { npm_lifecycle_event: "npx" }, false, true],
  ["by npx, in a group of its own", { npm_lifecycle_event: "npx" }, true, false],
  ["by a shell that may end before it", {}, false, false],
])(
  "Holdfast exits with its parent only if npm started it in npm's process group (started %s, environment %s, group leader: %s, exits: %s)",
  (_how, environment, leadsGroup, ends) => {
    vi.useFakeTimers();
    onTestFinished(() => void vi.useRealTimers());
    let parent = 7;
    const end = vi.fn();
    endWithNpm({ environment, leadsGroup, parent: () => parent, isOrphaned: () => false, end });
    vi.advanceTimersByTime(10_000);
    expect(end).not.toHaveBeenCalled();
    parent = 1;
    vi.advanceTimersByTime(10_000);
    expect(end).toHaveBeenCalledTimes(ends ? 1 : 0);
  },
);
