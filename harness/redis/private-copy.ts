import { randomBytes } from "node:crypto";
import { mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { messageOf } from "../core/errors.ts";
import type { ProcessResult } from "../core/run-command.ts";
import type { Supervisor } from "../core/supervisor/parent.ts";
import { type FindSystem, type InstallationSource, onPath } from "./find-system.ts";

const MANIFEST = "holdfast.json";

/** The Debian packages that make up one version of a server. */
export interface ServerPackages {
  packages: readonly string[];
  /** The binaries whose shared libraries must be available. The first one is the server. */
  programs: readonly string[];
}

/** How to get one kind of server from Debian's packages. */
export interface Recipe<Found extends object> {
  /** The name of this server's folder in the download cache. */
  name: string;
  /**
   * Chooses the packages to download. Resolves with undefined if apt lists none, or with the reason why no version is
   * suitable.
   */
  choose(apt: Apt): Promise<ServerPackages | string | undefined>;
  /** Checks a downloaded binary. Resolves with the installation, or with the reason why it is unusable. */
  inspect(
    system: FindSystem,
    server: string,
    how: InstallationSource,
    env: Record<string, string>,
  ): Promise<Found | string>;
}

export interface PrivateCopyOptions {
  system: FindSystem;
  /** The cache folder that keeps the download for later runs. */
  cache: string;
  onProgress?: ((line: string) => void) | undefined;
  supervisor?: Pick<Supervisor, "ownFolder" | "disownFolder"> | undefined;
}

/** Finds a server that an earlier run downloaded, if it still works. */
export async function findPrivateCopy<Found extends object>(
  recipe: Recipe<Found>,
  options: PrivateCopyOptions,
): Promise<Found | undefined> {
  const found = await openCopy(recipe, options.system, copyFolder(recipe, options), "private copy");
  return typeof found === "string" ? undefined : found;
}

/**
 * Downloads and unpacks a server from Debian's packages, without root. The finished folder is renamed into place, so
 * that neither a kill nor a concurrent run leaves a partial copy.
 * @throws Error that says which step failed
 */
export async function makePrivateCopy<Found extends object>(
  recipe: Recipe<Found>,
  options: PrivateCopyOptions,
): Promise<Found> {
  const { system, onProgress, supervisor } = options;
  const folder = copyFolder(recipe, options);
  const fresh = `${folder}.making-${process.pid}-${randomBytes(4).toString("hex")}`;
  supervisor?.ownFolder(fresh);
  mkdirSync(fresh, { recursive: true, mode: 0o700 });
  removeAbandoned(folder);
  try {
    const programs = await fetchPrograms(recipe, system, createApt(system, join(fresh, "apt")), fresh, onProgress);
    for (const used of ["apt", "packages"]) rmSync(join(fresh, used), { recursive: true, force: true });
    writeFileSync(join(fresh, MANIFEST), `${JSON.stringify(programs, null, 2)}\n`);
    const trial = await openCopy(recipe, system, fresh, "private copy made now");
    if (typeof trial === "string") throw new Error(trial);
    await moveIntoPlace(recipe, system, fresh, folder);
    const found = await openCopy(recipe, system, folder, "private copy made now");
    if (typeof found === "string") throw new Error(found);
    return found;
  } finally {
    rmSync(fresh, { recursive: true, force: true });
    supervisor?.disownFolder(fresh);
  }
}

/**
 * The cache folder of a downloaded server. Each OS release has its own, because the binaries use that system's
 * libraries.
 */
function copyFolder(recipe: Recipe<object>, { system, cache }: PrivateCopyOptions): string {
  const release = system.osRelease();
  const field = (name: string) => new RegExp(`^${name}="?([\\w.-]+)`, "m").exec(release)?.[1] ?? "unknown";
  return join(cache, recipe.name, `${field("ID")}-${field("VERSION_ID")}-${system.architecture}`);
}

async function openCopy<Found extends object>(
  recipe: Recipe<Found>,
  system: FindSystem,
  folder: string,
  how: InstallationSource,
): Promise<Found | string> {
  let server: string;
  let libraries: string;
  try {
    // Skip schema validation, which would slow the start of `testRedis`. Holdfast wrote this file, and `join` rejects
    // anything but strings.
    const manifest: FetchedPrograms = JSON.parse(readFileSync(join(folder, MANIFEST), "utf8"));
    server = join(folder, manifest.server);
    libraries = manifest.libraries.map((path) => join(folder, path)).join(":");
  } catch (error) {
    return `${folder} holds no private copy: ${messageOf(error)}`;
  }
  return recipe.inspect(system, server, how, { LD_LIBRARY_PATH: libraries });
}

async function moveIntoPlace(recipe: Recipe<object>, system: FindSystem, fresh: string, folder: string): Promise<void> {
  try {
    renameSync(fresh, folder);
  } catch {
    // The folder already exists: keep it if a concurrent run created it, and replace it if it no longer works.
    if (typeof (await openCopy(recipe, system, folder, "private copy")) !== "string") return;
    const broken = `${fresh}-broken`;
    renameSync(folder, broken);
    rmSync(broken, { recursive: true, force: true });
    renameSync(fresh, folder);
  }
}

/** Removes the unfinished downloads of runs that were killed. */
function removeAbandoned(folder: string): void {
  const parent = join(folder, "..");
  for (const name of readdirSync(parent)) {
    const pid = Number(/\.making-(\d+)-/.exec(name)?.[1]);
    if (pid && pid !== process.pid && !exists(pid)) rmSync(join(parent, name), { recursive: true, force: true });
  }
}

function exists(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === "EPERM";
  }
}

const MAX_ROUNDS = 8;

interface FetchedPrograms {
  /** The server binary's path, relative to the download's folder. */
  server: string;
  /** The folders with shared libraries, relative to the download's folder. */
  libraries: string[];
  packages: string[];
}

/**
 * Downloads and unpacks the Debian packages of a server, and of the shared libraries that this machine lacks.
 *
 * @param folder an empty folder. The packages are unpacked into its subfolder `root`
 * @throws Error with the failed step and apt's message
 */
export async function fetchPrograms(
  recipe: Recipe<object>,
  system: FindSystem,
  apt: Apt,
  folder: string,
  onProgress: (line: string) => void = () => {},
): Promise<FetchedPrograms> {
  const offer = await findOffer(recipe, apt, onProgress);
  const root = join(folder, "root");
  const packages = new Set<string>();
  const fetch = async (names: readonly string[]) => {
    await fetchPackages(apt, names, folder, packages.size === 0);
    for (const name of names) packages.add(name);
  };
  await fetch(offer.packages);

  for (let round = 0; round < MAX_ROUNDS; round++) {
    const missing = await stillMissing(system, root, offer);
    if (missing.length === 0) {
      const relative = (path: string) => path.slice(folder.length + 1);
      return {
        server: relative(join(root, offer.programs[0]!)),
        libraries: libraryFolders(root).map(relative),
        packages: [...packages],
      };
    }
    const wanted = await packagesFor(missing, apt, [...packages]);
    const fresh = wanted.filter((name) => !packages.has(name));
    if (fresh.length === 0) throw new Error(`no package was found for ${missing.join(", ")}`);
    await fetch(fresh);
  }
  throw new Error("shared libraries are still missing after downloading the dependencies");
}

async function findOffer(
  recipe: Recipe<object>,
  apt: Apt,
  onProgress: (line: string) => void,
): Promise<ServerPackages> {
  let found = await recipe.choose(apt);
  if (found === undefined) {
    onProgress("This machine has no apt package lists yet: downloading them into a private folder");
    mustWork("apt-get update", await apt.updatePrivately());
    found = await recipe.choose(apt);
  }
  if (typeof found === "object") return found;
  throw new Error(`the package lists of this system have ${found ?? `no ${recipe.name}`}`);
}

/**
 * Downloads Debian packages. On failure, it updates the package lists and retries, because stale lists name files
 * that no longer exist.
 */
async function fetchPackages(apt: Apt, names: readonly string[], folder: string, first: boolean): Promise<void> {
  const files = join(folder, "packages");
  mkdirSync(files, { recursive: true });
  let downloaded = await apt.download(names, files);
  if (downloaded.exitCode !== 0 && first) {
    mustWork("apt-get update", await apt.updatePrivately());
    downloaded = await apt.download(names, files);
  }
  mustWork(`apt-get download ${names.join(" ")}`, downloaded);
  for (const file of readdirSync(files).filter((name) => name.endsWith(".deb"))) {
    mustWork(`dpkg -x ${file}`, await apt.unpack(join(files, file), join(folder, "root")));
  }
}

async function stillMissing(system: FindSystem, root: string, offer: ServerPackages): Promise<string[]> {
  const missing = new Set<string>();
  const env = { ...system.env, LC_ALL: "C", LD_LIBRARY_PATH: libraryFolders(root).join(":") };
  for (const program of offer.programs) {
    const { stdout, stderr, exitCode } = await system.run("ldd", [join(root, program)], { env });
    if (exitCode !== 0) throw new Error(`ldd ${basename(program)}: ${stderr.trim() || stdout.trim()}`);
    for (const library of missingLibraries(stdout)) missing.add(library);
  }
  return [...missing];
}

/**
 * Finds the packages of missing shared libraries. It tries Debian's naming policy, then a common prefix
 * (`libicuuc.so.72` is in `libicu72`), and finally takes all `lib*` dependencies.
 */
async function packagesFor(missing: readonly string[], apt: Apt, holders: readonly string[]): Promise<string[]> {
  const depended = await apt.dependencies(holders);
  const byName = missing.map((library) => packagesOfLibrary(library).find((name) => depended.has(name)));
  const wanted = new Set(byName.filter((name) => name !== undefined));
  if (wanted.size === 0) {
    const known = await apt.candidates(missing.flatMap(packagesOfLibrary));
    for (const name of known.keys()) wanted.add(name);
  }
  if (wanted.size > 0) return [...wanted];
  // Never download libc6, because another version would not match this machine's dynamic linker.
  const libraries = [...depended].filter(
    (name) => name.startsWith("lib") && name !== "libc6" && !holders.includes(name),
  );
  const alike = libraries.filter((name) => missing.some((library) => library.startsWith(name.replace(/\d.*/, ""))));
  return alike.length > 0 ? alike : libraries;
}

function mustWork(step: string, { exitCode, stdout, stderr }: ProcessResult): void {
  if (exitCode === 0) return;
  const said = `${stderr}\n${stdout}`.split("\n").filter((line) => /^[EW]:/.test(line));
  throw new Error(
    `${step} ended with exit code ${exitCode}${said.length > 0 ? `: ${said.slice(0, 3).join(" ")}` : ""}`,
  );
}

/** Names of the shared libraries that `ldd` did not find, such as `libjemalloc.so.2`. */
export function missingLibraries(lddOutput: string): string[] {
  const names = [...lddOutput.matchAll(/^\s*(\S+)\s+=>\s+not found/gm)].map(([, name]) => name as string);
  return [...new Set(names)];
}

/**
 * Lists the possible Debian package names for a shared library. By Debian policy 8.1, the name is the library's name
 * plus its version, with a hyphen if the name ends in a digit. The suffix `t64` marks packages rebuilt for 64-bit time.
 */
export function packagesOfLibrary(soname: string): string[] {
  const [, stem, , version = ""] = /^(.+?)\.so(\.(.+))?$/.exec(soname) ?? [];
  if (!stem) return [];
  const base = stem.toLowerCase().replaceAll("_", "-");
  const name = /\d$/.test(base) && version !== "" ? `${base}-${version}` : `${base}${version}`;
  return [name, `${name}t64`];
}

/** Every folder below `root` that holds shared libraries, for LD_LIBRARY_PATH. */
export function libraryFolders(root: string): string[] {
  const folders = readdirSync(root, { recursive: true, withFileTypes: true })
    .filter((entry) => !entry.isDirectory() && /\.so(\.|$)/.test(entry.name))
    .map((entry) => entry.parentPath);
  return [...new Set(folders)].sort().map((folder) => join(folder));
}

const UPDATE_TIMEOUT_MS = 300_000;
const DOWNLOAD_TIMEOUT_MS = 180_000;

/** Debian's package tools, used without root and without changing the system. */
export interface Apt {
  // These methods take many names, because each apt call rereads all package lists, which takes up to a second.
  /** Maps each package to the version that would be downloaded. Unknown packages are omitted. */
  candidates(names: readonly string[]): Promise<Map<string, string>>;
  /** Names of the packages that the given ones depend on, alternatives included. */
  dependencies(names: readonly string[]): Promise<Set<string>>;
  /** Puts the .deb files of the packages into the folder. */
  download(names: readonly string[], folder: string): Promise<ProcessResult>;
  unpack(file: string, folder: string): Promise<ProcessResult>;
  /** Downloads a private copy of the package lists, which all later calls use. */
  updatePrivately(): Promise<ProcessResult>;
}

export function hasApt(system: FindSystem): boolean {
  return system.platform === "linux" && ["apt-get", "apt-cache", "dpkg", "ldd"].every((name) => onPath(system, name));
}

/** @param stateFolder the folder for the private package lists */
export function createApt(system: FindSystem, stateFolder: string): Apt {
  const env = { ...system.env, LC_ALL: "C", DEBIAN_FRONTEND: "noninteractive" };
  const network = ["-o", "Acquire::Retries=1", "-o", "Acquire::http::Timeout=30", "-o", "Acquire::https::Timeout=30"];
  // As root, apt tries to download as the user _apt, and warns because that user cannot write to our folder.
  const sandbox = system.uid === 0 ? ["-o", "APT::Sandbox::User=root"] : [];
  let state: string[] = [];
  const apt = (program: string, args: readonly string[], options: { cwd?: string; timeoutMs?: number } = {}) =>
    system.run(program, ["-q", ...state, ...sandbox, ...args], { env, ...options });

  return {
    async candidates(names) {
      const { stdout } = await apt("apt-cache", ["policy", ...names]);
      const found = [...stdout.matchAll(/^(\S+):\n {2}Installed: .*\n {2}Candidate: (\S+)$/gm)];
      return new Map(
        found.map(([, name = "", version = ""]) => [name, version] as const).filter(([, v]) => v !== "(none)"),
      );
    },
    async dependencies(names) {
      const { stdout } = await apt("apt-cache", ["depends", "--no-suggests", "--no-recommends", ...names]);
      return new Set([...stdout.matchAll(/^\s*\|?(?:Depends|PreDepends): (\S+)$/gm)].map(([, on]) => on as string));
    },
    download: (names, folder) =>
      apt("apt-get", [...network, "download", ...names], { cwd: folder, timeoutMs: DOWNLOAD_TIMEOUT_MS }),
    unpack: (file, folder) => system.run("dpkg", ["-x", file, folder], { env }),
    updatePrivately() {
      for (const folder of ["state/lists/partial", "cache/archives/partial"]) {
        mkdirSync(join(stateFolder, folder), { recursive: true });
      }
      state = [
        `Dir::State=${join(stateFolder, "state")}`,
        `Dir::State::lists=${join(stateFolder, "state/lists")}`,
        "Dir::State::status=/var/lib/dpkg/status",
        `Dir::Cache=${join(stateFolder, "cache")}`,
        `Dir::Cache::archives=${join(stateFolder, "cache/archives")}`,
      ].flatMap((option) => ["-o", option]);
      return apt("apt-get", [...network, "update"], { timeoutMs: UPDATE_TIMEOUT_MS });
    },
  };
}
