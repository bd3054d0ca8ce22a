import { expect, it } from "vitest";
import type { Evidence } from "../../../../harness/contracts/check.ts";
import { eventTimeline } from "../../../../reports/html/charts/timeline.ts";
import { overlapFinding } from "../../../fixtures/results/lock-result.ts";

const evidence = overlapFinding().evidence as Evidence[];
const withoutFaults = evidence.filter(({ op }) => op !== "fault");
const pause = { name: "redis-pause", target: "node:1", worker: undefined, fromMs: 100, toMs: 2000 };

it("a timeline labels each fault that affects all workers in its own row above the workers' rows", () => {
  const { text } = eventTimeline(withoutFaults, "x", [pause, { ...pause, name: "failover" }]);
  const rows = [
    ...text.matchAll(/window-label" x="[\d.]+%" y="(\d+)" text-anchor="\w+">(redis-pause|failover) node:1/g),
  ];
  expect(rows.map(([, y, name]) => `${name} ${y}`)).toEqual(["redis-pause 30", "failover 46"]);
});

it("a timeline draws a worker pause once, from the run's record, with its label inside the chart", () => {
  const last = evidence.at(-1) as Evidence;
  const ends = {
    ...last,
    op: "fault",
    phase: "info",
    outcome: "heal",
    detail: { name: "worker-stop", target: "worker:1" },
  };
  const known = { name: "worker-stop", target: "worker:1", worker: 1, fromMs: 3000, toMs: 3120 };
  const { text } = eventTimeline([...withoutFaults, ends as Evidence], "x", [known]);
  expect(text.match(/paused by this test<\/text>/g)).toHaveLength(1);
  expect(text).toMatch(/text-anchor="end">paused by this test/);
});

it("a timeline labels a worker's last command, even right after another command", () => {
  const sent = (atMs: number, command: string) =>
    ({ ...evidence[0], atNs: atMs * 1e6, op: "trace", detail: { kind: "command", worker: 1, command } }) as Evidence;
  const { text } = eventTimeline([sent(0, "GET"), sent(1299, "PEXPIRE"), sent(1300, "DEL")], "x");
  expect(text.match(/\d [A-Z]+(?=<)/g)).toEqual(["1 GET", "3 DEL"]);
});

it("a worker's row in a timeline is labelled with its job and delivery number", () => {
  const { text } = eventTimeline(
    withoutFaults.map((event) => ({ ...event, execution: "j2/3@2.1" })),
    "x",
  );
  expect(text).toContain(">job j2, delivery 3<");
});
