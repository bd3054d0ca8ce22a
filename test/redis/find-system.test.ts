import { describe, expect, it } from "vitest";
import { isAccepted, isVersionAtLeast, parseVersionOutput, versionOfPackage } from "../../harness/redis/find-system.ts";

describe("parseVersionOutput", () => {
  it.each([
    ["Server v=7.2.8 sha=00000000:0 malloc=jemalloc-5.3.0 bits=64", "valkey", "7.2.8"],
    ["Redis server v=7.0.15 sha=00000000:0 malloc=jemalloc-5.3.0 bits=64 build=d81b8ff71cfb150e\n", "redis", "7.0.15"],
    ["Valkey server v=8.1.1 sha=00000000:0 malloc=libc bits=64 build=1\n", "valkey", "8.1.1"],
    ["WARNING: something\nRedis server v=6.2.14 sha=0\n", "redis", "6.2.14"],
  ])("reads the server flavour and version from %j", (output, flavour, version) => {
    expect(parseVersionOutput(output)).toEqual({ flavour, version });
  });

  it("returns undefined for output that is not from a Redis server", () => {
    expect(parseVersionOutput("redis-cli 7.0.15")).toBeUndefined();
    expect(parseVersionOutput("")).toBeUndefined();
  });
});

it.each([
  ["5:7.0.15-1~deb12u7", "7.0.15"],
  ["5:6.0.16-1ubuntu1", "6.0.16"],
  ["8.1.1+dfsg1-2", "8.1.1"],
  ["(none)", undefined],
  ["", undefined],
])("the Debian package version %j is read as Redis version %j", (packageVersion, version) => {
  expect(versionOfPackage(packageVersion)).toBe(version);
});

it("isVersionAtLeast compares version numbers numerically", () => {
  expect(isVersionAtLeast("6.10.0", "6.2.0")).toBe(true);
  expect(isVersionAtLeast("6.2", "6.2.0")).toBe(true);
  expect(isVersionAtLeast("6.1.99", "6.2.0")).toBe(false);
  expect(isVersionAtLeast("7.0.14", "7.0.15")).toBe(false);
});

it("Redis 6.2 is the oldest accepted version", () => {
  expect(isAccepted("6.2.0")).toBe(true);
  expect(isAccepted("6.0.16")).toBe(false);
});
