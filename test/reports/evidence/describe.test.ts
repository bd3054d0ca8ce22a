import { describe, expect, it } from "vitest";
import type { Operation, Phase } from "../../../harness/contracts/history.ts";
import { describeEvent, nameActor } from "../../../reports/evidence/describe.ts";

const operations: Operation[] = [
  ..."arrive deliver acquire look extend lost effect ack release skip fault worker round sample witness trace".split(
    " ",
  ),
] as Operation[];
const phases: Phase[] = ["invoke", "ok", "fail", "info"];

describe("describing history events in words", () => {
  it("a finding's event list distinguishes a restarted worker from its earlier process", () => {
    expect(nameActor({ atNs: 0, round: 1, arm: "a", op: "lost", phase: "info", worker: 2, incarnation: 3 })).toBe(
      "worker 2.3",
    );
  });

  it("a finding's event list shows Redis commands in their usual syntax, with tokens and scripts abbreviated", () => {
    const on = (detail: Record<string, unknown>) => {
      const event = {
        atNs: 0,
        round: 1,
        arm: "a",
        op: "trace",
        phase: "info",
        worker: 0,
        detail: { node: 2, ...detail },
      };
      return `${nameActor(event)} ${describeEvent(event)}`;
    };
    const command = (text: string, more = {}) => {
      const [name, ...args] = text.split(" ");
      return on({ kind: "command", command: name, physicalKey: "lock:k1", args, client: "127.0.0.1:1", ...more });
    };
    expect(command("SET lock:k1 3f69ad99c1b54a0c8f7e11aa22bb33cc NX PX 1000")).toBe(
      "node 2 SET lock:k1 3f69ad99… NX PX 1000",
    );
    expect(command("DEL lock:k1", { client: "lua" })).toBe("node 2 DEL lock:k1 (called by a script)");
    const physicalKey = "holdfast:lock-20260131T120005Z-k3xq9a:lock:k1";
    expect(command(`DEL ${physicalKey}`, { worker: 3, physicalKey })).toBe("node 2 ← worker 3: DEL lock:k1");
    expect(on({ kind: "expired", physicalKey: "lock:k1" })).toBe("node 2 lock:k1 is expired");
    expect(on({ kind: "state", physicalKey: "lock:k1", value: "t", pttlMs: 12 })).toBe("node 2 has lock:k1, for 12 ms");
    expect(on({ kind: "state", physicalKey: "lock:k1", value: null, pttlMs: -2 })).toBe("node 2 has no lock:k1");
  });

  it("describeEvent has a description for every history operation and phase", () => {
    for (const op of operations) {
      for (const phase of phases) {
        const text = describeEvent({ atNs: 0, round: 1, arm: "a", op, phase, worker: 1 });
        expect(text.trim(), `${op} ${phase}`).not.toBe("");
        expect(text, `${op} ${phase}`).not.toContain("undefined");
      }
    }
  });
});
