import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import { listUnrelatedCommands, watchArrivals } from "../../harness/jobs/stepped/stepper.ts";
import { TrafficProxy } from "../../harness/service/host/traffic.ts";

test.each([
  ["beat effect ack", ["beat after 0 effects", "ack after 1 effects"]],
  ["beat ack effect beat", ["beat,ack after 0 effects", "beat after 1 effects"]],
  ["effect beat beat ack", ["beat,beat,ack after 1 effects"]],
])(
  "when the proxy pauses a connection, it records which of its commands came before and after the job's side effect: %s",
  async (actions, expected) => {
    const traffic = new TrafficProxy();
    const [effects, received, steps] = [[], [], []];
    let onListed = () => {};
    const list = async () => {
      onListed();
      return [...effects];
    };
    const server = () => ({ receive: (bytes) => received.push(String(bytes).split("\r\n")[4]) });
    const link = traffic.intercept({ name: "worker", group: "worker" }, server, {})({});
    traffic.gate.close(["worker"]);
    const { selectStep } = watchArrivals({ traffic, effects: { list }, processes: { waitUntilIdle: sleep } });
    for (const action of actions.split(" ")) {
      if (action === "effect") effects.push({ identity: "7" });
      else
        await new Promise((resolve) => {
          onListed = resolve;
          link.receive(Buffer.from(`*2\r\n$3\r\nDEL\r\n$${action.length}\r\n${action}\r\n`));
        });
    }
    while (traffic.gate.findNext(["worker"])) {
      const step = await selectStep();
      traffic.gate.passUpTo(step.lastArrival);
      steps.push(`${received.splice(0)} after ${step.effects.length} effects`);
    }
    expect(steps).toEqual(expected);
  },
);

test("thousands of heartbeats that queue up behind a paused Redis command are all delivered afterwards", () => {
  const traffic = new TrafficProxy();
  let received = 0;
  const link = traffic.intercept({ name: "worker", group: "worker" }, () => ({ receive: () => received++ }), {})({});
  traffic.gate.close(["worker"]);
  link.receive(Buffer.from("*2\r\n$4\r\nINCR\r\n$4\r\nbeat\r\n".repeat(5_000)));
  traffic.gate.open();
  expect(received).toBe(5_000);
});

test.each([
  [["EVAL sweep", "SET pass"], ["EVAL sweep"]],
  [["EVAL sweep", "GET pass"], []],
])(
  "a crash point's description leaves out a background script, unless the job itself wrote nothing at that step: %j",
  (texts, unrelated) => {
    const sent = texts.map((text) => ({ kind: text, plainKind: text, words: text.split(" "), entries: [{ text }] }));
    expect(listUnrelatedCommands(sent, (kind) => kind === "EVAL sweep")).toEqual(unrelated);
  },
);
