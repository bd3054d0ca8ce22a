import { describe, expect, it } from "vitest";
import { targetsServerToServerLinks } from "../../../harness/lock/run/run-network.ts";

const aimed = (name: string, targets: readonly string[]) =>
  targetsServerToServerLinks({ name, targets, parameters: {} }, "sentinel");

describe("targetsServerToServerLinks", () => {
  it("targetsServerToServerLinks is true for faults on replica and sentinel connections", () => {
    expect(aimed("latency", ["node:2-node:1"])).toBe(true);
    expect(aimed("latency", ["client:1-node:1", "sentinel:1-node:1"])).toBe(true);
    expect(aimed("partition", ["node:2-node:1", "sentinel:1-node:1"])).toBe(true);
    expect(aimed("partition", ["client:1-client:2", "client:1-node:2", "client:2-node:1", "node:2-node:1"])).toBe(true);
    expect(aimed("redis-failover", ["node:1"])).toBe(true);
  });

  it("targetsServerToServerLinks is false for faults on client connections or whole nodes", () => {
    expect(aimed("latency", [])).toBe(false);
    expect(aimed("latency", ["node:1", "client:1", "worker:2", "client:1-node:3"])).toBe(false);
    expect(aimed("partition", ["client:1-node:1", "client:1-node:2", "client:2-node:1", "client:2-node:2"])).toBe(
      false,
    );
    expect(aimed("redis-kill", ["node:1"])).toBe(false);
  });
});
