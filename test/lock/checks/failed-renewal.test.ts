import { expect, test } from "vitest";
import { renewalChecker } from "../../../harness/lock/checks/renewal.ts";
import { analyzeLockRound } from "../../../harness/lock/checks/round.ts";
import { command, event, execution, fault, hold, ready, runOf, script } from "./hand-written.ts";

const hit = (id, name, atMs, forMs) => [
  fault(atMs - 1, "inject", { id, name, target: "client:1", params: { nth: 1 } }),
  fault(atMs + forMs, "heal", { id, name, target: "client:1", hits: [{ source: "client:1", atNs: atMs * 1e6 }] }),
];
const renews = (atMs) => command(atMs, "PEXPIRE k1 1000", { worker: 1 });

test.each([
  ["no renewal follows", ["stopped by an error", "not resumed"], []],
  ["the next renewal is on time", ["no time to retry"], [renews(1_020)]],
  [
    "a fault delays the next renewal",
    ["no time to retry"],
    [...hit("f2", "delay-request", 1_020, 1_300), renews(2_320)],
  ],
])("a failed lock renewal at half of the TTL is diagnosed by what follows it (%s: %j)", (_, classes, later) => {
  const { armRounds, plan } = runOf([
    ready(0, 1, { renewal: "auto", tellsLoss: false }),
    ...execution({ worker: 1, acquire: [0, 10], release: [2_500, 2_510] }),
    command(5, "SET k1 t1 NX PX 1000", { worker: 1 }),
    ...hit("f1", "error-reply", 510, 1),
    event([1_005, "trace", "info", { key: "k1", detail: { kind: "expired", node: 1, db: 0, physicalKey: "k1" } }]),
    ...later,
  ]);
  expect(renewalChecker.cases(analyzeLockRound(armRounds[0], plan)).map(({ tag }) => tag)).toEqual(
    classes.map((name) => `renewal: ${name}`),
  );
});

test.each([
  ["PEXPIRE k1 1000", "auto"],
  ["DEL k1", "none"],
])("a script that runs %s during the job makes the lock's renewal %s", (text, renewal) => {
  const { armRounds, plan } = runOf([ready(0, 1), ...hold(1, 10, 900), ...script(1, 110, "t1", "GET k1", text)]);
  expect(analyzeLockRound(armRounds[0], plan).renewal).toBe(renewal);
});
