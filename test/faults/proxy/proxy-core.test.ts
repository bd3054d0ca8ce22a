import { describe, expect, it } from "vitest";
import { ActiveFault } from "../../../harness/faults/proxy/network-fault.ts";

const aimedAt = (targets: string[]) =>
  new ActiveFault("f1", { prepare: () => () => ({}) }, { targets, parameters: {} });

describe("matching a proxy fault's targets", () => {
  const link = { source: "client:2", node: "node:3" };
  it.each([
    [[], true],
    [["node:3"], true],
    [["node:1"], false],
    [["client:2"], true],
    [["worker:2"], true],
    [["client:1"], false],
    [["client:2-node:3"], true],
    [["worker:2-node:3"], true],
    [["client:2-node:1"], false],
    [["node:1", "client:2-node:3"], true],
    [["node:2-node:3"], false],
  ])("the targets %j match the link from client:2 to node:3: %j", (targets, expected) => {
    expect(aimedAt(targets).appliesTo(link)).toBe(expected);
  });

  it("a node target excludes that node's outgoing links, and unidentified clients cannot be targeted", () => {
    expect(aimedAt(["node:2"]).appliesTo({ source: "node:2", node: "node:1" })).toBe(false);
    expect(aimedAt(["node:2-node:1"]).appliesTo({ source: "node:2", node: "node:1" })).toBe(true);
    expect(aimedAt(["other", "other-cache"]).appliesTo({ source: "other", node: "cache" })).toBe(false);
  });

  it("reports a node as entirely affected only if the fault targets the node itself or everything, not just some of its clients", () => {
    expect(aimedAt([]).appliesToAllOf("node:1")).toBe(true);
    expect(aimedAt(["node:1"]).appliesToAllOf("node:1")).toBe(true);
    expect(aimedAt(["client:1-node:1", "client:1"]).appliesToAllOf("node:1")).toBe(false);
  });
});
