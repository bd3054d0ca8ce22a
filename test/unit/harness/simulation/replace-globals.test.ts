import { once } from "node:events";
import net from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import { setSimulation } from "../../../../harness/simulation/current-simulation.ts";
import { prepareThread } from "../../../../harness/simulation/replace-globals.ts";
import { VirtualNetwork } from "../../../../harness/simulation/sockets.ts";
import { VirtualTime } from "../../../../harness/simulation/virtual-time.ts";

// Every test file runs in a process of its own, so that this harms no other.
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

test("refresh starts a timer again that has fired, but not one that was cleared", async () => {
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

test.each(["sends", "receives"])("a socket that %s data times out only after the last of them", async (role) => {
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
  // Each of the six timers fires 1 ms late.
  expect(timedOutAtMs).toBeCloseTo(1_306, 0);
});
