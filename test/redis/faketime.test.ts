import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { UnavailableError } from "../../harness/core/errors.ts";
import { faketimeEnvironment, patchOldFaketime } from "../../harness/redis/faketime.ts";
import type { RedisInstallation } from "../../harness/redis/find-system.ts";
import { fakeSystem } from "./fake-system.ts";

const redis: RedisInstallation = {
  how: "path",
  version: "7.0.15",
  flavour: "redis",
  server: "/usr/bin/redis-server",
  env: {},
  cli: undefined,
  benchmark: undefined,
};
const ldd = "\tlibm.so.6 => /lib/libm.so.6 (0x00007f)\n\tlibc.so.6 => /lib/x86_64-linux-gnu/libc.so.6 (0x00007f)\n";

function cacheWith(library?: string): string {
  const cache = mkdtempSync(join(tmpdir(), "holdfast-faketime-"));
  onTestFinished(() => rmSync(cache, { recursive: true, force: true }));
  if (library !== undefined) {
    mkdirSync(join(cache, library, ".."), { recursive: true });
    writeFileSync(join(cache, library), "");
  }
  return cache;
}

test("libfaketime is used only if a program can sleep and Redis can start under it, and precedes libc in LD_PRELOAD", async () => {
  const library = "faketime/x64/root/usr/lib/x86_64-linux-gnu/faketime/libfaketime.so.1";
  const cache = cacheWith(library);
  const supervisor = { ownFolder: (folder) => onTestFinished(() => rmSync(folder, { recursive: true })) };
  const prepare = (exitCode, serverExitCode = 1) => {
    const { system } = fakeSystem({
      "/usr/bin/ldd": () => ldd,
      "/bin/sh": () => ({ exitCode }),
      [redis.server]: () => ({ exitCode: serverExitCode }),
    });
    return faketimeEnvironment(redis, { system, cache, supervisor });
  };
  await expect(prepare(1)).rejects.toThrow("sleep() does not work");
  await expect(prepare(0, 139)).rejects.toThrow("does not start under libfaketime");
  const { LD_PRELOAD } = await prepare(0);
  expect(LD_PRELOAD).toMatch(/libfaketime\.so\.1:\/lib\/x86_64-linux-gnu\/libc\.so\.6$/);
});

test.each([
  ["another system", { platform: "darwin" as const }, redis, /only on Linux/],
  [
    "a container",
    {},
    { ...redis, container: { engine: "docker", image: "redis:7", network: "host" as const } },
    /not in a container/,
  ],
  ["another C library", {}, redis, /does not use glibc/],
])(
  "libfaketime is unavailable with %s, and the error suggests installing it or using redis-clock",
  async (_, system, installation, why) => {
    const asked = faketimeEnvironment(installation, {
      system: fakeSystem({ "/usr/bin/ldd": () => "musl" }, system).system,
      cache: cacheWith(),
    });
    const error = await asked.then(
      () => expect.fail("it was found"),
      (reason: Error) => reason,
    );
    expect(error).toBeInstanceOf(UnavailableError);
    expect(error.message).toMatch(why);
    expect(error.message).toMatch(/apt-get install libfaketime.*redis-clock/);
  },
);

test("only a libfaketime older than 0.9.11 is patched", () => {
  const patch = (text) => String(patchOldFaketime(Buffer.from(text)));
  expect(patch("clock_nanosleep\0")).toBe("Clock_nanosleep\0");
  expect(patch("clock_nanosleep\0FAKETIME_DISABLE_SHM")).toBe("clock_nanosleep\0FAKETIME_DISABLE_SHM");
});
