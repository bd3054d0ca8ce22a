// @module-tag own-process

import { AsyncLocalStorage } from "node:async_hooks";
import crypto from "node:crypto";
import { once } from "node:events";
import net from "node:net";
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import { VirtualNetwork } from "../../harness/simulation/net/network.ts";
import { prepareThread } from "../../harness/simulation/node/replace-globals.ts";
import { setSimulation } from "../../harness/simulation/time/current-simulation.ts";
import { VirtualTime } from "../../harness/simulation/time/virtual-time.ts";

// Patching Node's built-ins is safe here, because each test file has its own process.
await prepareThread();

async function simulated<Value>(act: () => Promise<Value>): Promise<Value | undefined> {
  const time = new VirtualTime();
  setSimulation({ time, network: new VirtualNetwork(time, () => 0), random: () => 0.5 });
  let result: Value | undefined;
  time.at(0, async () => {
    result = await act();
  });
  await time.run();
  return result;
}

test("refresh() restarts a simulated timer that has fired, but not one that was cleared", async () => {
  const fired = await simulated(async () => {
    const names: string[] = [];
    const [ended, cleared] = ["ended", "cleared"].map((name) => setTimeout(() => names.push(name), 10));
    clearTimeout(cleared);
    await sleep(20);
    ended!.refresh();
    cleared!.refresh();
    await sleep(20);
    return names;
  });
  expect(fired).toEqual(["ended", "ended"]);
});

test.each(["sends", "receives"])("a simulated socket's idle timeout restarts whenever it %s data", async (role) => {
  const timedOutAtMs = await simulated(async () => {
    const server = net.createServer().listen(1);
    const client = net.connect(1).setTimeout(300).resume();
    const timedOut = once(client, "timeout").then(() => performance.now());
    const [accepted] = await once(server, "connection");
    for (let count = 0; count < 5; count += 1) {
      await sleep(200);
      (role === "sends" ? client : accepted).write("a");
    }
    return await timedOut;
  });
  // Five sleeps of 200 ms and the 300 ms timeout add up to 1,300 ms, and each of the six timers fires 1 ms late.
  expect(timedOutAtMs).toBeCloseTo(1_306, 0);
});

test("a simulated timer's callback gets the timer as `this`, even with arguments", async () => {
  const isTimer = await simulated(async () => {
    let self: unknown;
    const timer = setTimeout(
      function (this: unknown, _: string) {
        self = this;
      },
      1,
      "an argument",
    );
    await sleep(5);
    return self === timer;
  });
  expect(isTimer).toBe(true);
});

test("a disposed simulated timer or immediate does not fire", async () => {
  const fired = await simulated(async () => {
    const names: string[] = [];
    for (const start of [setTimeout, setImmediate]) start(() => names.push(start.name))[Symbol.dispose]();
    await sleep(5);
    return names;
  });
  expect(fired).toEqual([]);
});

test("simulated timers and immediates keep their caller's AsyncLocalStorage context", async () => {
  const storage = new AsyncLocalStorage<string>();
  const storeIn = (start: (call: () => void) => unknown) =>
    new Promise((resolve) => start(() => resolve(storage.getStore())));
  const stores = await simulated(async () => [
    await storage.run("a", () => storeIn(setTimeout)),
    await storage.run("b", () => storeIn(setImmediate)),
    await storeIn(setTimeout),
  ]);
  expect(stores).toEqual(["a", "b", undefined]);
});

test("virtual time advances during a setImmediate loop", async () => {
  const hasFired = await simulated(async () => {
    const signal = AbortSignal.timeout(5);
    for (let turns = 0; turns < 10_000 && !signal.aborted; turns += 1) await nextTurn();
    return signal.aborted;
  });
  expect(hasFired).toBe(true);
});

test("an aborted simulated sleep rejects with Node's AbortError", async () => {
  const error = await simulated(() => sleep(5, undefined, { signal: AbortSignal.abort("why") }).catch((one) => one));
  expect(error).toMatchObject({ name: "AbortError", code: "ABORT_ERR", cause: "why" });
});

test.each<[string, () => unknown, string]>([
  ["a promise as the callback of a timer", () => setTimeout(Promise.resolve() as never, 5), "ERR_INVALID_ARG_TYPE"],
  ["a fraction as the time of a signal", () => AbortSignal.timeout(1_000 / 3), "ERR_OUT_OF_RANGE"],
  ["a fraction as the limit of a random number", () => crypto.randomInt(2.5), "ERR_INVALID_ARG_TYPE"],
  ["an empty range of random numbers", () => crypto.randomInt(5, 5), "ERR_OUT_OF_RANGE"],
])("the simulator rejects %s with the same error code as Node", (_, call, code) => {
  expect(call).toThrow(expect.objectContaining({ code }));
});

async function connected(): Promise<[client: net.Socket, accepted: net.Socket]> {
  const server = net.createServer().listen(1);
  const client = net.connect(1);
  const [accepted] = await once(server, "connection");
  return [client, accepted];
}

test.each([
  ["end", false],
  ["resetAndDestroy", true],
] as const)(
  "a simulated socket's close event has the right hadError after its peer calls %s",
  async (ending, hadError) => {
    const closes = await simulated(async () => {
      const [client, accepted] = await connected();
      const seen: boolean[] = [];
      client.on("error", () => {}).on("close", (value) => seen.push(value));
      accepted[ending]();
      await sleep(5);
      return seen;
    });
    expect(closes).toEqual([hadError]);
  },
);

test("a simulated socket does not keep its process alive after unref()", async () => {
  const counts = await simulated(async () => {
    const [client] = await connected();
    const steps = ["unref", "unref", "ref", "unref", "destroy", "ref"] as const;
    return steps.map((step) => client[step]() && process.getActiveResourcesInfo().length);
  });
  // The other end of the connection stays open, so the count never drops below 1.
  expect(counts).toEqual([1, 1, 2, 1, 1, 1]);
});

test("a simulated socket honours the timeout option, and setTimeout(0) removes its listener", async () => {
  const called = await simulated(async () => {
    net.createServer().listen(1);
    const names: string[] = [];
    net.connect({ port: 1, timeout: 5 }).on("timeout", () => names.push("option"));
    const removed = () => names.push("removed");
    net.connect(1).setTimeout(5, removed).setTimeout(0, removed).setTimeout(5);
    net
      .connect(1)
      .destroy()
      .setTimeout(5, () => names.push("destroyed"));
    await sleep(20);
    return names;
  });
  expect(called).toEqual(["option"]);
});
