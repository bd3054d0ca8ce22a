import { describe, expect, it } from "vitest";
import {
  linkSelectors,
  selectsLink,
  selectsWholeNode,
} from "../../../../../../harness/lock/faults/proxy/network-fault.ts";

describe("linkSelectors", () => {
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
  ])("%j select it: %j", (targets, expected) => {
    expect(selectsLink(linkSelectors(targets), link)).toBe(expected);
  });

  it("a node alone is not the links from it, and no name selects by a source without a name", () => {
    expect(selectsLink(["node:2"], { source: "node:2", node: "node:1" })).toBe(false);
    expect(selectsLink(["node:2-node:1"], { source: "node:2", node: "node:1" })).toBe(true);
    expect(selectsLink(["other", "other-cache"], { source: "other", node: "cache" })).toBe(false);
  });

  it("tells whether a whole node is meant", () => {
    expect(selectsWholeNode([], "node:1")).toBe(true);
    expect(selectsWholeNode(linkSelectors(["node:1"]), "node:1")).toBe(true);
    expect(selectsWholeNode(linkSelectors(["client:1-node:1", "client:1"]), "node:1")).toBe(false);
  });
});
