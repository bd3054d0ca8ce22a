// @module-tag own-process

import { afterEach, describe, expect, test } from "vitest";
import { useImmediates, VirtualProcess, VirtualTime } from "../../harness/simulation/time/virtual-time.ts";

afterEach(() => useImmediates(false));

describe.each([
  ["the queues are emptied after each event", false],
  ["each event is an immediate of its own", true],
])("virtual time, when %s", (_, immediates) => {
  test("runs the promise and process.nextTick callbacks of one event before the next event", async () => {
    useImmediates(immediates);
    const time = new VirtualTime();
    const seen: string[] = [];
    time.at(1, () => {
      void Promise.resolve()
        .then(() => process.nextTick(() => seen.push("tick")))
        .then(() => seen.push("promise"));
    });
    time.at(1, () => seen.push("next event"));
    await time.run();
    expect(seen.indexOf("next event")).toBe(2);
  });

  test("attributes the code after an await to the simulated process that started the async function", async () => {
    useImmediates(immediates);
    const time = new VirtualTime();
    const owners: string[] = [];
    for (const name of ["one", "two"]) {
      const note = async () => {
        await undefined;
        owners.push(time.current.name);
      };
      time.at(5, () => void note(), new VirtualProcess(name, time));
    }
    await time.run();
    expect(owners).toEqual(["one", "two"]);
  });
});

test("virtual time does not end a simulation that has no pending events while real work, such as loading a module, is unfinished", async () => {
  const time = new VirtualTime();
  let isOver = false;
  time.at(1, () => {
    setTimeout(() => time.at(2, () => (isOver = true)), 20);
  });
  await time.run(() => isOver);
  expect(isOver).toBe(true);
});

test("a paused virtual process runs its overdue events on resume, and an ended one runs none", async () => {
  const time = new VirtualTime();
  const [stopped, ended] = [new VirtualProcess("stopped", time), new VirtualProcess("ended", time)];
  const seen: [string, number][] = [];
  for (const each of [stopped, ended]) time.at(10, () => seen.push([each.name, time.nowNs]), each);
  stopped.stop();
  ended.end();
  time.at(50, () => stopped.resume());
  await time.run();
  expect(seen).toEqual([["stopped", 50]]);
});

test("a resumed virtual process runs overdue timers before data that arrived earlier", async () => {
  const time = new VirtualTime();
  const stopped = new VirtualProcess("stopped", time);
  const seen: string[] = [];
  time.at(10, () => seen.push("data"), stopped);
  time.at(20, () => seen.push("timer"), stopped).isTimer = true;
  stopped.stop();
  time.at(50, () => stopped.resume());
  await time.run();
  expect(seen).toEqual(["timer", "data"]);
});

test("each virtual process has its own wall clock, which can be offset and accelerated", async () => {
  const time = new VirtualTime();
  const [true_, wrong] = [new VirtualProcess("true", time), new VirtualProcess("wrong", time)];
  wrong.changeClock({ offsetMs: 60_000, speed: 2 });
  const distances: number[] = [];
  for (const atMs of [0, 1_000]) time.at(atMs * 1e6, () => distances.push(wrong.wallMs() - true_.wallMs()));
  await time.run();
  expect(distances).toEqual([60_000, 61_000]);
});
