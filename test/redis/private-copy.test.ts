import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { beforeEach, describe, expect, it, onTestFinished } from "vitest";
import { REDIS_PACKAGES } from "../../harness/redis/packages.ts";
import {
  type Apt,
  createApt,
  fetchPrograms,
  findPrivateCopy,
  hasApt,
  libraryFolders,
  makePrivateCopy,
  missingLibraries,
  packagesOfLibrary,
} from "../../harness/redis/private-copy.ts";
import { fakeSystem } from "./fake-system.ts";

let cache: string;
beforeEach(() => {
  cache = mkdtempSync(join(tmpdir(), "private-copy-"));
  onTestFinished(() => rmSync(cache, { recursive: true, force: true }));
});

/** A fake Debian system on which a Redis server at any path runs if `works` returns true. */
function debian(works: (server: string) => boolean = () => true) {
  const { system, calls } = fakeSystem({
    "/usr/bin/apt-cache": () =>
      ["redis-server", "redis-tools"]
        .map((name) => `${name}:\n  Installed: (none)\n  Candidate: 5:7.0.15-1\n`)
        .join(""),
    "/usr/bin/apt-get": (args, { cwd }) => {
      if (args.includes("download")) writeFileSync(join(cwd!, "redis-server_1_amd64.deb"), "");
      return "";
    },
    "/usr/bin/dpkg": (args) => {
      mkdirSync(join(args.at(-1)!, "usr/bin"), { recursive: true });
      writeFileSync(join(args.at(-1)!, "usr/bin/redis-server"), "");
      return "";
    },
    "/usr/bin/ldd": () => "",
  });
  const run = system.run;
  system.run = async (file, args, options) =>
    basename(file) === "redis-server" && args[0] === "--version"
      ? works(file) && existsSync(file)
        ? { exitCode: 0, stdout: "Redis server v=7.0.15 sha=0", stderr: "" }
        : { exitCode: 127, stdout: "", stderr: "error while loading shared libraries" }
      : run(file, args, options);
  return { system, calls };
}

const copies = () => readdirSync(join(cache, "redis"));

describe("the cached private Redis installation", () => {
  it("is created once per OS release and architecture, and then reused", async () => {
    const { system } = debian();
    expect(await findPrivateCopy(REDIS_PACKAGES, { system, cache })).toBeUndefined();
    const made = await makePrivateCopy(REDIS_PACKAGES, { system, cache });
    expect(made).toMatchObject({
      how: "private copy made now",
      version: "7.0.15",
      server: join(cache, "redis/debian-12-x64/root/usr/bin/redis-server"),
    });
    expect(await findPrivateCopy(REDIS_PACKAGES, { system, cache })).toEqual({ ...made, how: "private copy" });
    expect(copies()).toEqual(["debian-12-x64"]);
    expect(readdirSync(join(cache, "redis/debian-12-x64")).sort()).toEqual(["holdfast.json", "root"]);
    expect(
      await findPrivateCopy(REDIS_PACKAGES, { system: { ...system, architecture: "arm64" }, cache }),
    ).toBeUndefined();
  });

  it("leaves nothing behind when its server does not run", async () => {
    const { system } = debian(() => false);
    await expect(makePrivateCopy(REDIS_PACKAGES, { system, cache })).rejects.toThrow(
      "error while loading shared libraries",
    );
    expect(copies()).toEqual([]);
  });

  it("is ignored and replaced if it no longer runs", async () => {
    await makePrivateCopy(REDIS_PACKAGES, { system: debian().system, cache });
    const copy = join(cache, "redis/debian-12-x64");
    writeFileSync(join(copy, "old"), "");
    const { system } = debian((server) => !server.startsWith(`${copy}/`) || !existsSync(join(copy, "old")));
    expect(await findPrivateCopy(REDIS_PACKAGES, { system, cache })).toBeUndefined();
    await makePrivateCopy(REDIS_PACKAGES, { system, cache });
    expect(existsSync(join(copy, "old"))).toBe(false);
    expect(copies()).toEqual(["debian-12-x64"]);
  });

  it("can be created by several runs concurrently", async () => {
    const { system } = debian();
    const made = await Promise.all([1, 2, 3].map(() => makePrivateCopy(REDIS_PACKAGES, { system, cache })));
    expect(new Set(made.map(({ server }) => server)).size).toBe(1);
    expect(copies()).toEqual(["debian-12-x64"]);
  });

  it("removes partial installations of dead processes, but not of live ones", async () => {
    const { system } = debian();
    const abandoned = join(cache, "redis", "debian-12-x64.making-999999999-aa");
    const busy = join(cache, "redis", `debian-12-x64.making-${process.ppid}-bb`);
    for (const folder of [abandoned, busy]) mkdirSync(folder, { recursive: true });
    await makePrivateCopy(REDIS_PACKAGES, { system, cache });
    expect(copies().sort()).toEqual(["debian-12-x64", basename(busy)]);
  });

  it("registers its temporary folder for cleanup while it is being created", async () => {
    const { system } = debian();
    const charges = new Set<string>();
    const seen: string[] = [];
    const supervisor = {
      ownFolder: (path: string) => {
        seen.push(path);
        charges.add(path);
      },
      disownFolder: (path: string) => charges.delete(path),
    };
    await makePrivateCopy(REDIS_PACKAGES, { system, cache, supervisor });
    expect(seen).toHaveLength(1);
    expect(charges.size).toBe(0);
  });
});

let folder: string;
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "fetch-programs-"));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
});

const done = { exitCode: 0, stdout: "", stderr: "" };

/** A fake apt repository. `needs` maps each library that ldd reports missing to the package that provides it. */
function repository(options: {
  packages: Record<string, string>;
  dependencies?: string[];
  needs?: Record<string, string>;
  listsFrom?: "the start" | "an update";
  failingDownloads?: number;
}) {
  const { packages, dependencies = [], needs = {}, failingDownloads = 0 } = options;
  let hasLists = options.listsFrom !== "an update";
  let failures = failingDownloads;
  const steps: string[] = [];
  const unpacked = new Set<string>();
  const apt: Apt = {
    async candidates(names) {
      return new Map(Object.entries(packages).filter(([name]) => hasLists && names.includes(name)));
    },
    dependencies: async () => new Set(dependencies),
    async download(names, into) {
      steps.push(`download ${names.join(" ")}`);
      if (failures-- > 0) return { exitCode: 100, stdout: "", stderr: "E: Failed to fetch it  404  Not Found\n" };
      for (const name of names) writeFileSync(join(into, `${name}_1_amd64.deb`), "");
      return done;
    },
    async unpack(file, into) {
      const name = basename(file).split("_")[0]!;
      unpacked.add(name);
      if (name.startsWith("lib")) {
        mkdirSync(join(into, "usr/lib/x"), { recursive: true });
        writeFileSync(join(into, "usr/lib/x", `${name}.so.1`), "");
      }
      mkdirSync(into, { recursive: true });
      return done;
    },
    async updatePrivately() {
      steps.push("update");
      hasLists = true;
      return done;
    },
  };
  const { system } = fakeSystem({
    "/usr/bin/ldd": () =>
      Object.entries(needs)
        .filter(([, name]) => !unpacked.has(name))
        .map(([library]) => `\t${library} => not found\n`)
        .join(""),
  });
  return { apt, system, steps };
}

const REDIS = { "redis-server": "5:7.0.15-1", "redis-tools": "5:7.0.15-1" };

describe("downloading Redis with apt", () => {
  it("fetches the programs, then each shared library that ldd reports missing", async () => {
    const { apt, system, steps } = repository({
      packages: REDIS,
      dependencies: ["adduser", "libjemalloc2", "liblua5.1-0"],
      needs: { "libjemalloc.so.2": "libjemalloc2", "liblua5.1.so.0": "liblua5.1-0" },
    });
    expect(await fetchPrograms(REDIS_PACKAGES, system, apt, folder)).toEqual({
      server: "root/usr/bin/redis-server",
      libraries: ["root/usr/lib/x"],
      packages: ["redis-server", "redis-tools", "libjemalloc2", "liblua5.1-0"],
    });
    expect(steps).toEqual(["download redis-server redis-tools", "download libjemalloc2 liblua5.1-0"]);
  });

  it("downloads private package lists if the system has none, and says so", async () => {
    const { apt, system, steps } = repository({ packages: REDIS, listsFrom: "an update" });
    const lines: string[] = [];
    await fetchPrograms(REDIS_PACKAGES, system, apt, folder, (line) => lines.push(line));
    expect(steps).toEqual(["update", "download redis-server redis-tools"]);
    expect(lines).toEqual(["This machine has no apt package lists yet: downloading them into a private folder"]);
  });

  it("refreshes the package lists and retries if a download fails", async () => {
    const { apt, system, steps } = repository({ packages: REDIS, failingDownloads: 1 });
    await fetchPrograms(REDIS_PACKAGES, system, apt, folder);
    expect(steps).toEqual(["download redis-server redis-tools", "update", "download redis-server redis-tools"]);
  });

  it("quotes apt's error if the retry also fails", async () => {
    const { apt, system } = repository({ packages: REDIS, failingDownloads: 2 });
    await expect(fetchPrograms(REDIS_PACKAGES, system, apt, folder)).rejects.toThrow(
      "apt-get download redis-server redis-tools ended with exit code 100: E: Failed to fetch it  404  Not Found",
    );
  });

  it("uses Valkey if the Redis package is too old", async () => {
    const packages = {
      "redis-server": "5:6.0.16-1",
      "redis-tools": "5:6.0.16-1",
      "valkey-server": "8.1.1",
      "valkey-tools": "8.1.1",
    };
    const { apt, system } = repository({ packages });
    expect((await fetchPrograms(REDIS_PACKAGES, system, apt, folder)).server).toBe("root/usr/bin/valkey-server");
  });

  it("reports the available and required versions if every package is too old", async () => {
    const { apt, system, steps } = repository({
      packages: { "redis-server": "5:6.0.16-1", "redis-tools": "5:6.0.16-1" },
    });
    await expect(fetchPrograms(REDIS_PACKAGES, system, apt, folder)).rejects.toThrow(
      /redis-server 6\.0\.16; 6\.2\.0 or later is needed/,
    );
    expect(steps).toEqual([]);
  });

  it("tries all library dependencies if no package name resembles a missing library", async () => {
    const { apt, system } = repository({
      packages: REDIS,
      dependencies: ["adduser", "libodd-name9"],
      needs: { "libstrange.so.4": "libodd-name9" },
    });
    expect((await fetchPrograms(REDIS_PACKAGES, system, apt, folder)).packages).toContain("libodd-name9");
  });

  it("fetches only the package whose name resembles a missing library, if there is one", async () => {
    const { apt, system, steps } = repository({
      packages: REDIS,
      dependencies: ["libc6", "libicu72", "libllvm14"],
      needs: { "libicuuc.so.72": "libicu72" },
    });
    await fetchPrograms(REDIS_PACKAGES, system, apt, folder);
    expect(steps.at(-1)).toBe("download libicu72");
  });

  it("fails if no package provides a missing library", async () => {
    const { apt, system } = repository({ packages: REDIS, needs: { "libgone.so.1": "libgone1" } });
    await expect(fetchPrograms(REDIS_PACKAGES, system, apt, folder)).rejects.toThrow(
      "no package was found for libgone.so.1",
    );
  });
});

it("missingLibraries lists each library that ldd reports as not found once", () => {
  const output = `	linux-vdso.so.1 (0x00007fb8207af000)
	liblzf.so.1 => not found
	libjemalloc.so.2 => not found
	libm.so.6 => /lib/x86_64-linux-gnu/libm.so.6 (0x00007fb8206b2000)
	liblzf.so.1 => not found
`;
  expect(missingLibraries(output)).toEqual(["liblzf.so.1", "libjemalloc.so.2"]);
});

// These are the package names in Debian 12 and Ubuntu 24.04.
it.each([
  ["libjemalloc.so.2", "libjemalloc2"],
  ["liblzf.so.1", "liblzf1"],
  ["liblua5.1.so.0", "liblua5.1-0"],
  ["libhiredis.so.0.14", "libhiredis0.14"],
  ["libssl.so.3", "libssl3"],
  ["libssl.so.3", "libssl3t64"],
  ["libstdc++.so.6", "libstdc++6"],
])("packagesOfLibrary maps %s to the Debian package %s", (library, name) => {
  expect(packagesOfLibrary(library)).toContain(name);
});

it("libraryFolders finds folders that contain shared libraries or symlinks to them", () => {
  const root = mkdtempSync(join(tmpdir(), "libraries-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  for (const folder of ["usr/lib/a", "usr/lib/b", "usr/share"]) mkdirSync(join(root, folder), { recursive: true });
  writeFileSync(join(root, "usr/lib/a/libx.so.1.2"), "");
  symlinkSync("nowhere", join(root, "usr/lib/b/liby.so"));
  writeFileSync(join(root, "usr/share/note.something"), "");
  expect(libraryFolders(root)).toEqual([join(root, "usr/lib/a"), join(root, "usr/lib/b")]);
});

// Sample output of apt-cache 2.6.
const POLICY = `redis-server:
  Installed: (none)
  Candidate: 5:7.0.15-1~deb12u7
  Version table:
     5:7.0.15-1~deb12u7 500
        500 http://deb.debian.org/debian bookworm/main amd64 Packages
valkey-server:
  Installed: (none)
  Candidate: (none)
  Version table:
`;
const DEPENDS = `redis-tools
  Depends: adduser
  Depends: libatomic1
 |Depends: libssl3
  Depends: <libssl-virtual>
  Conflicts: something
redis-server
  PreDepends: dpkg
`;

describe("the apt wrapper", () => {
  it("parses candidate versions and dependencies", async () => {
    const { system } = fakeSystem({
      "/usr/bin/apt-cache": (args) => (args.includes("policy") ? POLICY : DEPENDS),
    });
    const apt = createApt(system, "/nowhere");
    expect([...(await apt.candidates(["redis-server", "valkey-server"]))]).toEqual([
      ["redis-server", "5:7.0.15-1~deb12u7"],
    ]);
    expect([...(await apt.dependencies(["redis-tools"]))]).toEqual([
      "adduser",
      "libatomic1",
      "libssl3",
      "<libssl-virtual>",
      "dpkg",
    ]);
  });

  it("uses private package lists only after it has downloaded them", async () => {
    const folder = mkdtempSync(join(tmpdir(), "apt-"));
    onTestFinished(() => rmSync(folder, { recursive: true }));
    const { system, calls } = fakeSystem({ "/usr/bin/apt-get": () => "", "/usr/bin/apt-cache": () => "" });
    const apt = createApt(system, folder);
    await apt.candidates(["x"]);
    expect(calls[0]?.join(" ")).not.toContain(folder);

    await apt.updatePrivately();
    await apt.download(["x"], "/there");
    expect(existsSync(join(folder, "state/lists/partial"))).toBe(true);
    for (const call of calls.slice(1)) {
      expect(call).toContain(`Dir::State=${folder}/state`);
      expect(call).toContain(`Dir::State::lists=${folder}/state/lists`);
      expect(call).toContain("Dir::State::status=/var/lib/dpkg/status");
      expect(call).toContain(`Dir::Cache=${folder}/cache`);
    }
  });

  it("disables apt's sandbox user only when running as root", async () => {
    for (const [uid, expected] of [
      [0, true],
      [1000, false],
    ] as const) {
      const { system, calls } = fakeSystem({ "/usr/bin/apt-get": () => "" }, { uid });
      await createApt(system, "/nowhere").download(["x"], "/there");
      expect(calls[0]?.includes("APT::Sandbox::User=root")).toBe(expected);
    }
  });

  it("requires Linux with apt-get, apt-cache, dpkg and ldd", () => {
    const tools = Object.fromEntries(
      ["apt-get", "apt-cache", "dpkg", "ldd"].map((name) => [`/usr/bin/${name}`, () => ""]),
    );
    expect(hasApt(fakeSystem(tools).system)).toBe(true);
    expect(hasApt(fakeSystem(tools, { platform: "darwin" }).system)).toBe(false);
    const { "/usr/bin/ldd": _, ...without } = tools;
    expect(hasApt(fakeSystem(without).system)).toBe(false);
  });
});
