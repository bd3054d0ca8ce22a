import { describe, expect, it } from "vitest";
import { sourceAddress, sourceAt } from "../../../harness/faults/proxy/sources.ts";

describe("the proxy's loopback source addresses", () => {
  it("map each client, node and sentinel to a unique address and back", () => {
    const names = ["client", "node", "sentinel"].flatMap((kind) =>
      [1, 2, 254, 255, 508, 509, 65_024].map((index) => `${kind}:${index}`),
    );
    const addresses = names.map(sourceAddress);
    expect(new Set(addresses).size).toBe(names.length);
    expect(addresses.map(sourceAt)).toEqual(names);
    expect(sourceAddress("client:1")).toBe("127.0.1.1");
    expect(sourceAddress("worker:2")).toBe("127.0.1.2");
    expect(sourceAddress("node:255")).toBe("127.1.2.1");
  });

  it("map an unassigned address to 'other'", () => {
    expect(["127.0.0.1", "10.0.1.1", "::1", undefined, "127.0.9.1", "127.0.1.0", "127.0.1.255"].map(sourceAt)).toEqual(
      Array(7).fill("other"),
    );
    expect(sourceAt("::ffff:127.0.1.3")).toBe("client:3");
  });

  it.each(["client", "client:0", "client:70000", "queue:1", ""])("reject the invalid source name %j", (name) => {
    expect(() => sourceAddress(name)).toThrow(RangeError);
  });
});
