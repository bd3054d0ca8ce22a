import { expect, test } from "vitest";
import { createTriggers } from "../../../../harness/faults/triggers.ts";

function recorded() {
  const log: string[] = [];
  const triggers = createTriggers(
    (line) => log.push(line.trim()),
    () => log.push("stopped"),
  );
  return { log, triggers };
}

test("a fault trigger reports the nth event once", () => {
  const { log, triggers } = recorded();
  triggers.arm([{ faultId: "f1", event: "grant", nth: 2, stopHere: false }]);
  for (const atNs of [1, 2, 3]) triggers.happened("grant", atNs);
  triggers.happened("release", 4);
  expect(log).toEqual(['{"faultId":"f1","event":"grant","atNs":2,"stopsHere":false}']);
});

test("a fault trigger with nth 0 reports every event", () => {
  const { log, triggers } = recorded();
  triggers.arm([{ faultId: "f1", event: "effect", nth: 0, stopHere: false }]);
  for (const atNs of [1, 2]) triggers.happened("effect", atNs);
  expect(log).toHaveLength(2);
});

test("a worker reports a trigger event before it pauses itself", () => {
  const { log, triggers } = recorded();
  triggers.arm([{ faultId: "f7", event: "grant", nth: 1, stopHere: true }]);
  triggers.happened("grant", 10);
  expect(log).toEqual(['{"faultId":"f7","event":"grant","atNs":10,"stopsHere":true}', "stopped"]);
});

test("a fault trigger counts only events after it was armed", () => {
  const { log, triggers } = recorded();
  triggers.happened("grant", 1);
  triggers.arm([{ faultId: "f1", event: "grant", nth: 1, stopHere: false }]);
  triggers.happened("grant", 2);
  expect(log).toEqual(['{"faultId":"f1","event":"grant","atNs":2,"stopsHere":false}']);
});
