import { expect, test } from "vitest";
import { BusyPoll } from "../../../../harness/faults/proxy/connection/busy-poll.ts";

/** A fake event loop whose iterations take 10 us each. Its clock advances only in `turn` and `sleep`. */
function eventLoop() {
  let nowMs = 1_000;
  let next: (() => void) | undefined;
  const poll = new BusyPoll({
    now: () => nowMs,
    nextTurn: (callback) => {
      next = callback;
    },
  });
  const turn = (ms = 0.01) => {
    nowMs += ms;
    const callback = next;
    next = undefined;
    callback?.();
  };
  return {
    poll,
    isAwake: () => next !== undefined,
    turn,
    sleep: (ms: number) => {
      nowMs += ms;
    },
    /** Runs iterations until polling stops, and returns their number. */
    turnsUntilAsleep: () => {
      let turns = 0;
      for (; next; turns++) turn();
      return turns;
    },
  };
}

test("the proxy busy-polls for 60 us after forwarding bytes, then sleeps", () => {
  const { poll, isAwake, turnsUntilAsleep } = eventLoop();
  expect(isAwake()).toBe(false);
  poll.passed("requests");
  expect(turnsUntilAsleep()).toBe(6);
});

test("the proxy's busy-polling expects a reply for 60 us after a request, and none after a reply", () => {
  const { poll, sleep } = eventLoop();
  expect(poll.awaitsReply).toBe(false);
  poll.passed("requests");
  sleep(0.059);
  expect(poll.awaitsReply).toBe(true);
  sleep(0.002);
  expect(poll.awaitsReply).toBe(false);
  poll.passed("replies");
  expect(poll.awaitsReply).toBe(false);
});

test("new traffic extends the proxy's busy-polling", () => {
  const { poll, turn, turnsUntilAsleep } = eventLoop();
  poll.passed("requests");
  for (let count = 0; count < 4; count++) turn();
  poll.passed("replies");
  expect(turnsUntilAsleep()).toBe(6);
});

test("with sparse traffic, the proxy busy-polls for every reply but only occasionally for the next request", () => {
  const { poll, turn, sleep, isAwake, turnsUntilAsleep } = eventLoop();
  const waits = { replies: 0, requests: 0 };
  for (let round = 0; round < 200; round++) {
    sleep(10);
    poll.passed("requests");
    if (isAwake()) waits.replies++;
    turn();
    turn();
    poll.passed("replies");
    turn();
    if (isAwake()) waits.requests++;
    turnsUntilAsleep();
  }
  expect(waits.replies).toBe(200);
  // It polls the first 8 times, and then once in 16.
  expect(waits.requests).toBe(8 + Math.floor(192 / 16));
});

test("the proxy resumes busy-polling after replies once traffic is frequent again", () => {
  const { poll, turn, sleep, isAwake, turnsUntilAsleep } = eventLoop();
  for (let round = 0; round < 20; round++) {
    sleep(10);
    poll.passed("replies");
    turnsUntilAsleep();
  }
  for (let round = 0; round < 17; round++) {
    poll.passed("replies");
    turn();
  }
  expect(isAwake()).toBe(true);
});

test("the proxy suspends busy-polling for 100 ms after being preempted", () => {
  const { poll, turn, sleep, isAwake } = eventLoop();
  poll.passed("requests");
  turn(2);
  expect(isAwake()).toBe(false);
  sleep(50);
  poll.passed("requests");
  expect(isAwake()).toBe(false);
  sleep(51);
  poll.passed("requests");
  expect(isAwake()).toBe(true);
});

test("the proxy suspends busy-polling for 5 ms after a burst of traffic in one event loop iteration", () => {
  const { poll, turn, sleep, isAwake } = eventLoop();
  for (let piece = 0; piece < 3; piece++) poll.passed("requests");
  turn();
  expect(isAwake()).toBe(false);
  sleep(4);
  poll.passed("requests");
  expect(isAwake()).toBe(false);
  sleep(2);
  poll.passed("requests");
  expect(isAwake()).toBe(true);
});
