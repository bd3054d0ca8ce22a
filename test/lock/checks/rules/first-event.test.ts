import { expect, test } from "vitest";
import { findingTag } from "../../../../harness/results/causes.ts";
import { attempt, during, hold, sample, sent, worker } from "../hand-written.ts";
import { about, judge, rule } from "./rule.ts";

const rootsOf = (history) => {
  const incidents = judge(history).properties.flatMap((row) => row.incidents ?? []);
  return [...new Set(incidents.map(({ causes }) => causes[0]))].sort().join();
};
const refused = attempt(2, [700, 710], { job: "j2" });

rule(
  "a key that stays after the job follows from a grant without an OK",
  ([fault, silentForMs]) =>
    rootsOf([
      hold(1, 400, 500, {
        asked: 100,
        written: 110,

        keeps: true,
        grant: { detail: { silentForNs: silentForMs * 1e6 } },
      }),
      fault && during(fault, fault === "worker-stop" ? "worker:1" : "client:1", 110, 390),
      sent(1, 500, "GET k1"),
      refused,
    ]),
  [["reset", 350], "validity: no key"],
  [["worker-stop", 350], "validity: no key"],
  [["reset", 0], "liveness: left by a release"],
  [[undefined, 350], "liveness: left by a release"],
);

rule(
  "a killed process's late SET is not the key of its replacement",
  (connectedMs) => {
    const set = sent(1, 390, "SET k1 t1 NX PX 1000");
    return rootsOf([
      hold(3, 10, 20),
      during("redis-pause", "node:1", 50, 390),
      worker(100, "killed", { worker: 1 }),
      hold(1, 400, 500, { incarnation: 2, asked: 200, nodes: [] }),
      { ...set, detail: { ...set.detail, connectedNs: connectedMs * 1e6 } },
      sent(1, 500, "DELEX k1 IFEQ t2"),
      refused,
    ]);
  },
  [0, ""],
  [150, "liveness: left by a release"],
);

rule(
  "a release that sends nothing is excused if Redis restarted after the key was written",
  (restartMs) =>
    rootsOf([
      hold(1, 400, 500, { asked: 100, written: 110, keeps: true }),
      during("redis-restart", "node:1", restartMs, restartMs + 1, { params: { emptied: "no" } }),
      refused,
    ]),
  [390, ""],
  [50, "liveness: left by a release"],
);

rule(
  "a hang follows from a client's defect only while the client is confused",
  (samples) => rootsOf([hold(2, 100, 200), attempt(1, [1_000], { job: "j2" }), samples]),
  [sample(900, 1, { confusedClient: "node-redis 5.12.5" }), "hang: replies out of step"],
  [sample(900, 2, { confusedClient: "node-redis 5.12.5" }), "hang: acquire"],
  [
    [sample(800, 1, { confusedClient: "node-redis 5.12.5" }), sample(900, 1, { confusedClient: false })],
    "hang: acquire",
  ],
);

test("a key belongs to the waiter whose token it holds", () => {
  const { findings, warnings } = judge([
    attempt(1, [100, 300], { job: "j1" }),
    sent(1, 110, "EVAL script 1 k1 first-waiter"),
    attempt(2, [500, 520], { job: "j2" }),
    sent(2, 510, "EVAL script 1 k1 second-waiter"),
    sent(2, 510, "SET k1 first-waiter NX PX 1000", { client: "lua", scriptArgs: ["k1", "second-waiter"] }),
  ]);
  const [found] = [...findings, ...warnings];
  expect([findingTag(found), found.diagnosis.cause]).toEqual([
    "orphan lock: taken after giving up",
    expect.stringContaining("handed to a waiter"),
  ]);
  expect(found.message).toContain("by worker 1");
});

rule(
  "a renewal that is resent after a reconnect starts one more lease",
  (fault) =>
    about(/^release$/).said([
      hold(1, 100, undefined, { lost: 200 }),
      fault && during("reset", "client:1", 190, 300),
      sent(1, 1_000, "PEXPIRE k1 1000"),
    ]),
  [true, ""],
  [false, "warning: kept alive"],
);
