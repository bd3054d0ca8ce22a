import { describe, expect, test, vi } from "vitest";
import {
  awaitWithIdleTimeout,
  awaitWithTimeout,
  sleepUnlessAborted,
  TIMED_OUT,
  unlessAborted,
} from "../../harness/core/waiting.ts";

describe("the idle timeout for user code", () => {
  const never = new Promise<string>(() => {});
  /**
   * Returns the number of polls until the idle timeout expires. Each poll reports the next of the idle times `idleMs`,
   * in a cycle.
   */
  async function looksUntilLate(idleMs: readonly number[]): Promise<number> {
    let looks = 0;
    const look = async () => idleMs[looks++ % idleMs.length]!;
    expect(await awaitWithIdleTimeout(10_000, never, look)).toBe(TIMED_OUT);
    return looks;
  }

  test("a pending promise times out after ten seconds of idle time", async () => {
    expect(await looksUntilLate([100])).toBe(100);
  });

  test("time spent computing or waiting for a CPU does not count toward the idle timeout", async () => {
    expect(await looksUntilLate([0, 0, 0, 100])).toBe(400);
    expect(await looksUntilLate([5_000])).toBe(100);
  });

  test("a promise that settles before the idle timeout passes on its value or error", async () => {
    expect(await awaitWithIdleTimeout(10_000, Promise.resolve("lock"))).toBe("lock");
    await expect(awaitWithIdleTimeout(10_000, Promise.reject(new Error("no Redis")))).rejects.toThrow("no Redis");
  });
});

const never = new Promise<number>(() => {});

test("an abort rejects a pending promise with the signal's reason", async () => {
  const controller = new AbortController();
  const waiting = unlessAborted(controller.signal, never);
  controller.abort(new Error("the server died"));
  await expect(waiting).rejects.toThrow("the server died");
  await expect(unlessAborted(controller.signal, Promise.resolve(1))).rejects.toThrow("the server died");
});

test("unlessAborted resolves or rejects like the promise that it wraps if the signal is never aborted", async () => {
  const { signal } = new AbortController();
  expect(await unlessAborted(signal, Promise.resolve(7))).toBe(7);
  await expect(unlessAborted(signal, Promise.reject(new Error("no")))).rejects.toThrow("no");
});

test("a sleep ends early when aborted, without an error", async () => {
  const controller = new AbortController();
  const sleeping = sleepUnlessAborted(2 ** 30, controller.signal);
  controller.abort();
  await sleeping;
  await sleepUnlessAborted(2 ** 30, controller.signal);
});

test("waiting for a deadline in the past uses a delay of 0, because Node warns about negative timeouts", async ({
  onTestFinished,
}) => {
  const timers = vi.spyOn(globalThis, "setTimeout");
  onTestFinished(() => timers.mockRestore());
  const waits = [
    sleepUnlessAborted(-6, new AbortController().signal),
    awaitWithTimeout(-6, new Promise(() => {}), () => {}),
  ];
  expect(timers.mock.calls.map(([, delayMs]) => delayMs)).toEqual([0, 0]);
  await Promise.all(waits);
});
