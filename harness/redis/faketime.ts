import {
  chmodSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { basename, dirname, join } from "node:path";
import { messageOf, UnavailableError } from "../core/errors.ts";
import { cacheFolder } from "../core/folders.ts";
import type { Supervisor } from "../core/supervisor/parent.ts";
import { outside } from "../sandbox/current.ts";
import { type FindSystem, type RedisInstallation, thisMachine } from "./find-system.ts";
import { needsJemalloc, patchJemalloc } from "./jemalloc.ts";
import { createApt, hasApt } from "./private-copy.ts";

const LIBRARY = "libfaketime.so.1";
/** The thread-safe build of libfaketime, which packages install beside the plain one. */
const THREAD_SAFE_LIBRARY = "libfaketimeMT.so.1";
/** The file name of the libfaketime copy for programs with an accelerated clock. `prepareFaketime` writes it. */
export const FAST_LIBRARY = "libfaketime-fast.so.1";
/** The file with a server's clock offset, in its working folder. libfaketime rereads it on every clock access. */
export const CLOCK_FILE = "faketime";

export interface FindFaketimeOptions {
  onProgress?: ((line: string) => void) | undefined;
  supervisor: Supervisor;
  system?: FindSystem;
  cache?: string;
}

/**
 * Returns the environment variables that let Holdfast change a running server's wall clock through `CLOCK_FILE`.
 * @throws UnavailableError with advice on installing libfaketime
 */
export async function faketimeEnvironment(
  redis: RedisInstallation,
  options: FindFaketimeOptions,
): Promise<Record<string, string>> {
  const { system = thisMachine(options.supervisor) } = options;
  const unavailable = (why: string) =>
    new UnavailableError(
      `The fault redis-faketime needs libfaketime: ${why}. Get it with: sudo apt-get install libfaketime ` +
        "(Fedora: sudo dnf install libfaketime), or use redis-clock, which shifts the keys' expiry times instead of the server's clock.",
      { code: "NO_FAKETIME" },
    );
  try {
    const preload = await preloadInRedis(redis, system);
    return followClockFile(await preload(await prepareFaketime({ ...options, system })), CLOCK_FILE);
  } catch (error) {
    throw unavailable(messageOf(error));
  }
}

/**
 * Builds LD_PRELOAD for the user's program. libfaketime and jemalloc call each other at start-up, and deadlock. So the
 * program gets libc's allocator, even if it preloads jemalloc, as Rails images do, or links it, as Debian's redis-cli
 * does.
 */
export function preloadInProgram(library: string, ownPreload = ""): string {
  const others = ownPreload.split(/[: ]/).filter((file) => file !== "" && !basename(file).includes("jemalloc"));
  return [library, ...others, "libc.so.6"].join(":");
}

/** The servers that have started under their preload. */
const triedServers = new Set<string>();
const TRIAL_TIMEOUT_MS = 60_000;

/**
 * Resolves with a function that builds a Redis server's LD_PRELOAD from the path that `prepareFaketime` returned.
 * jemalloc and libfaketime deadlock at start-up, so the list includes another allocator: libc's, or a patched jemalloc
 * if the server needs that.
 * @throws Error with the reason why this server cannot load libfaketime. So does the function
 */
export async function preloadInRedis(
  redis: RedisInstallation,
  system: FindSystem = thisMachine(),
): Promise<(library: string) => Promise<string>> {
  if (system.platform !== "linux" || redis.container)
    throw new Error("a server's clock can be moved only on Linux, and not in a container");
  const { stdout: linked } = await system.run("ldd", [redis.server], { env: { ...system.env, ...redis.env } });
  const libc = /^\s*libc\.so\.6 => (\S+)/m.exec(linked)?.[1];
  if (libc === undefined) throw new Error(`${redis.server} does not use glibc`);
  const jemalloc = /^\s*libjemalloc\.so\S* => (\/.+) \(/m.exec(linked)?.[1];
  return async (library) => {
    const keepsJemalloc = jemalloc !== undefined && needsJemalloc(readFileSync(redis.server));
    const allocator = keepsJemalloc ? join(dirname(library), basename(jemalloc)) : libc;
    // A running server may have mapped an earlier copy.
    if (keepsJemalloc && !existsSync(allocator)) writeFileSync(allocator, patchJemalloc(readFileSync(jemalloc)));
    const preload = `${library}:${allocator}`;
    if (!triedServers.has(redis.server)) await tryServer(redis, preload, dirname(library), system);
    triedServers.add(redis.server);
    return preload;
  };
}

/**
 * Lets a server go through its start-up. It loads modules last, so a missing one ends it.
 * @throws Error if it crashes or hangs before
 */
async function tryServer(redis: RedisInstallation, preload: string, cwd: string, system: FindSystem): Promise<void> {
  const env = { ...system.env, ...redis.env, ...WALL_CLOCK_ONLY, LD_PRELOAD: preload, FAKETIME: "+60" };
  const args = ["--port", "0", "--unixsocket", "trial.sock", "--save", "", "--loadmodule", "./no-module.so"];
  const { exitCode } = await system.run(redis.server, args, { env, cwd, timeoutMs: TRIAL_TIMEOUT_MS });
  if (exitCode !== 1) throw new Error(`${redis.server} ${redis.version} does not start under libfaketime`);
}

/** The environment of a server that reads its clock offset from `file` whenever it asks for the time. */
export const followClockFile = (preload: string, file: string): Record<string, string> => ({
  ...WALL_CLOCK_ONLY,
  LD_PRELOAD: preload,
  FAKETIME_TIMESTAMP_FILE: file,
  FAKETIME_NO_CACHE: "1",
});

/**
 * A command that checks whether sleeping works under libfaketime. It prefers Python, because a defective libfaketime
 * breaks Python 3.11's sleep until a monotonic deadline. Without Python, it checks only a plain `sleep`.
 */
const SLEEP_CHECK =
  "sleep 0.001 && { [ ! -x /usr/bin/python3 ] || /usr/bin/python3 -ISc 'import time; time.sleep(0.001)'; }";
let hasPassedSleepCheck = false;

/** Finds or fetches libfaketime. @throws Error with the reason */
export async function findFaketime(options: Partial<FindFaketimeOptions>): Promise<string> {
  const { system = thisMachine(options.supervisor) } = options;
  const plain = installedFaketime() ?? (await privateCopy({ ...options, system }));
  const threadSafe = join(dirname(plain), THREAD_SAFE_LIBRARY);
  return existsSync(threadSafe) ? threadSafe : plain;
}

/**
 * Finds or fetches libfaketime, and returns the path of a working copy in a new temporary folder.
 * @throws Error with the reason
 */
export async function prepareFaketime(options: FindFaketimeOptions): Promise<string> {
  const { supervisor, system = thisMachine(supervisor) } = options;
  const original = await findFaketime({ ...options, system });
  const folder = mkdtempSync(join(tmpdir(), "holdfast-clock-"));
  supervisor.ownFolder(folder);
  const library = join(folder, LIBRARY);
  writeFileSync(library, patchOldFaketime(readFileSync(original)));
  writeFileSync(join(folder, FAST_LIBRARY), patchOldFaketime(readFileSync(original), [SHARED_MEMORY_PATCH]));
  // Make the libraries readable by all, because PostgreSQL may run as another user.
  for (const path of [folder, library, join(folder, FAST_LIBRARY)]) chmodSync(path, 0o755);
  const env = { ...system.env, ...WALL_CLOCK_ONLY, LD_PRELOAD: library, FAKETIME: "+60" };
  hasPassedSleepCheck ||= (await system.run("sh", ["-c", SLEEP_CHECK], { env })).exitCode === 0;
  if (!hasPassedSleepCheck) throw new Error(`sleep() does not work with ${original}`);
  return library;
}

/**
 * The settings that make libfaketime fake only the wall clock. A faked monotonic clock hangs Python's timed waits,
 * and libfaketime's FORCE_MONOTONIC_FIX option makes Ruby's timed waits spin. File times stay real, because faking
 * them works only with some glibc versions.
 */
export const WALL_CLOCK_ONLY = {
  FAKETIME_DONT_FAKE_MONOTONIC: "1",
  FAKETIME_FORCE_MONOTONIC_FIX: "0",
  NO_FAKE_STAT: "1",
  FAKE_UTIME: "0",
  FAKETIME_DISABLE_SHM: "1",
} as const;

/** A string replacement in the libfaketime binary. It works around a defect that was fixed in 0.9.11. */
type Patch = readonly [name: string, replacement: string];
/**
 * Disables libfaketime's `clock_nanosleep`. It shifts monotonic deadlines even if that clock is real, so Python 3.11's
 * `time.sleep` fails with EINVAL.
 */
const SLEEP_PATCH: Patch = ["clock_nanosleep\0", "Clock_nanosleep\0"];
/**
 * Disables libfaketime's shared memory by making its name invalid. Otherwise each killed process would leave two files
 * in /dev/shm.
 */
const SHARED_MEMORY_PATCH: Patch = ["/faketime_sem_", "/faketime/sem_"];

/**
 * Patches a libfaketime binary older than 0.9.11. It has no version number, so newer ones are recognized by
 * FAKETIME_DISABLE_SHM.
 */
export function patchOldFaketime(library: Buffer, patches = [SLEEP_PATCH, SHARED_MEMORY_PATCH]): Buffer {
  if (library.includes("FAKETIME_DISABLE_SHM")) return library;
  const patched = Buffer.from(library);
  for (const [name, other] of patches) {
    // Patch only the first occurrence, which is the one in the dynamic symbol table.
    const at = patched.indexOf(name);
    if (at >= 0) patched.write(other, at);
  }
  return patched;
}

/** Finds libfaketime where the usual distributions install it. */
function installedFaketime(): string | undefined {
  const folders = ["/usr/lib", "/usr/lib64", "/usr/local/lib"].flatMap((folder) =>
    existsSync(folder) ? [folder, ...readdirSync(folder).map((name) => join(folder, name))] : [],
  );
  return folders.map((folder) => join(folder, "faketime", LIBRARY)).find((path) => existsSync(path));
}

/** Fetches libfaketime from Debian's package, without root. The copy is kept for later runs. */
async function privateCopy({
  system,
  cache = cacheFolder(system.env),
  onProgress,
  supervisor,
}: Partial<FindFaketimeOptions> & { system: FindSystem }): Promise<string> {
  const folder = join(cache, "faketime", system.architecture);
  const earlier = libraryIn(folder);
  if (earlier !== undefined) return earlier;
  if (outside.call) return await outside.call("findFaketime");
  if (!hasApt(system)) throw new Error("it is not installed, and can be fetched only on Debian and Ubuntu");
  onProgress?.(`libfaketime is not installed: downloading a copy into ${cache} (first run only)`);
  const fresh = `${folder}.making-${process.pid}`;
  supervisor?.ownFolder(fresh);
  try {
    mkdirSync(join(fresh, "packages"), { recursive: true, mode: 0o700 });
    const apt = createApt(system, join(fresh, "apt"));
    let downloaded = await apt.download(["libfaketime"], join(fresh, "packages"));
    if (downloaded.exitCode !== 0) {
      await apt.updatePrivately();
      downloaded = await apt.download(["libfaketime"], join(fresh, "packages"));
    }
    const [file] = readdirSync(join(fresh, "packages")).filter((name) => name.endsWith(".deb"));
    if (downloaded.exitCode !== 0 || file === undefined) {
      throw new Error(`apt-get download libfaketime ended with exit code ${downloaded.exitCode}`);
    }
    await apt.unpack(join(fresh, "packages", file), join(fresh, "root"));
    for (const used of ["apt", "packages"]) rmSync(join(fresh, used), { recursive: true, force: true });
    // If a concurrent run has cached libfaketime in the meantime, keep its copy.
    if (libraryIn(folder) === undefined) renameSync(fresh, folder);
  } finally {
    rmSync(fresh, { recursive: true, force: true });
    supervisor?.disownFolder(fresh);
  }
  const library = libraryIn(folder);
  if (library === undefined) throw new Error(`the package libfaketime holds no ${LIBRARY}`);
  return library;
}

function libraryIn(folder: string): string | undefined {
  if (!existsSync(folder)) return undefined;
  const found = readdirSync(folder, { recursive: true, encoding: "utf8" }).find((path) => path.endsWith(`/${LIBRARY}`));
  return found === undefined ? undefined : join(folder, found);
}
