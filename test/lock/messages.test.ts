import { expect, test } from "vitest";
import { createTriggers } from "../../harness/faults/triggers.ts";

function recorded() {
  const log: string[] = [];
  const triggers = createTriggers(
    (line) => log.push(line.trim()),
    () => log.push("stopped"),
  );
  return { log, triggers };
}

test("a worker triggers a fault that waits for the nth event exactly once, at that event", () => {
  const { log, triggers } = recorded();
  triggers.arm([{ faultId: "f1", event: "grant", nth: 2, stopHere: false }]);
  for (const atNs of [1, 2, 3]) triggers.happened("grant", atNs);
  triggers.happened("release", 4);
  expect(log).toEqual(['{"faultId":"f1","event":"grant","atNs":2,"stopsHere":false}']);
});

test("a worker triggers a fault at every matching event if the fault's nth is 0", () => {
  const { log, triggers } = recorded();
  triggers.arm([{ faultId: "f1", event: "effect", nth: 0, stopHere: false }]);
  for (const atNs of [1, 2]) triggers.happened("effect", atNs);
  expect(log).toHaveLength(2);
});

test("a worker that must pause itself at an event reports that event before it pauses", () => {
  const { log, triggers } = recorded();
  triggers.arm([{ faultId: "f7", event: "grant", nth: 1, stopHere: true }]);
  triggers.happened("grant", 10);
  expect(log).toEqual(['{"faultId":"f7","event":"grant","atNs":10,"stopsHere":true}', "stopped"]);
});

test("a fault that waits for a worker's nth event counts only events after its trigger was installed", () => {
  const { log, triggers } = recorded();
  triggers.happened("grant", 1);
  triggers.arm([{ faultId: "f1", event: "grant", nth: 1, stopHere: false }]);
  triggers.happened("grant", 2);
  expect(log).toEqual(['{"faultId":"f1","event":"grant","atNs":2,"stopsHere":false}']);
});
