import { existsSync, readdirSync, realpathSync } from "node:fs";
import { basename, dirname, join, resolve } from "node:path";
import { messageOf, UnavailableError, UsageError } from "../core/errors.ts";
import { cacheFolder } from "../core/folders.ts";
import { requirePosixSignals } from "../core/platform.ts";
import type { Supervisor } from "../core/supervisor/parent.ts";
import { type FindSystem, type InstallationSource, onPath, thisMachine } from "../redis/find-system.ts";
import { findPrivateCopy, hasApt, makePrivateCopy, type Recipe } from "../redis/private-copy.ts";
import { outside } from "../sandbox/current.ts";

const OLDEST_MAJOR = 14;
/** Debian keeps the programs of each version here, and not on PATH. */
const DEBIAN = "/usr/lib/postgresql";

/** A usable PostgreSQL installation on this machine. */
export interface PostgresInstallation {
  how: InstallationSource | "Debian's folder";
  /** The server's version, such as `15.14`. */
  version: string;
  /** The folder of `postgres` and `initdb`. */
  bin: string;
  /**
   * The installation's prefix. Its `bin`, `lib`, `share` and `usr` folders hold everything but the system's libraries.
   */
  root: string;
  libraries: string[];
}

export interface FindPostgresOptions {
  /** Receives progress messages during slow steps, such as a download. */
  onProgress?: ((line: string) => void) | undefined;
  /** Ends a download if the harness is killed. */
  supervisor?: Supervisor | undefined;
  system?: FindSystem;
  cache?: string;
  /** Overrides /usr/lib/postgresql, where Debian installs each version. */
  versionsFolder?: string;
}

/**
 * Finds PostgreSQL's binaries. It tries HARNESS_POSTGRES_BIN, PATH, Debian's folder and a cached download, and then
 * downloads them on Debian and Ubuntu.
 *
 * @throws UsageError if HARNESS_POSTGRES_BIN has no usable binaries
 * @throws UnavailableError with installation advice if none are found
 */
export async function findPostgres(options: FindPostgresOptions = {}): Promise<PostgresInstallation> {
  requirePosixSignals();
  const { onProgress, supervisor, system = thisMachine(supervisor), cache = cacheFolder(system.env) } = options;
  const tried: string[] = [];
  const installed = await findInstalledPostgres({ ...options, system, cache }, tried);
  if (installed) return installed;
  if (outside.call) return await outside.call("findPostgres");
  let problem = "only on Debian and Ubuntu";
  if (hasApt(system)) {
    onProgress?.(
      `No PostgreSQL is installed: downloading a private copy from this system's package repository. It will be cached in ${cache}`,
    );
    try {
      return await makePrivateCopy(POSTGRES_PACKAGES, { system, cache, onProgress, supervisor });
    } catch (error) {
      problem = messageOf(error);
    }
  }
  const lines = [
    `This run needs PostgreSQL ${OLDEST_MAJOR} or later, and none was found. Tried:`,
    ...[...tried, `a private copy from this system's packages: ${problem}`].map((line) => `  - ${line}`),
    HOW_TO_INSTALL,
  ];
  throw new UnavailableError(lines.join("\n"), { code: "NO_POSTGRES" });
}

export const HOW_TO_INSTALL = `Install its programs with the line for your system. No server has to run:
  Debian, Ubuntu:  sudo apt-get install postgresql
  Fedora, RHEL:    sudo dnf install postgresql-server postgresql-contrib
  Alpine:          sudo apk add postgresql postgresql-contrib
  macOS:           brew install postgresql@17 && export HARNESS_POSTGRES_BIN="$(brew --prefix postgresql@17)/bin"
  Without root:    conda create --prefix ./pg --channel conda-forge postgresql && export HARNESS_POSTGRES_BIN="$PWD/pg/bin"`;

/**
 * Like `findPostgres`, but downloads nothing. Undefined if this machine has no PostgreSQL.
 * @param tried receives the reason for each unsuccessful lookup
 */
export async function findInstalledPostgres(
  options: FindPostgresOptions = {},
  tried: string[] = [],
): Promise<PostgresInstallation | undefined> {
  const { system = thisMachine(options.supervisor), versionsFolder = DEBIAN } = options;
  const named = system.env.HARNESS_POSTGRES_BIN;
  if (named) {
    const bin = /^(postgres|initdb)$/.test(basename(named)) && !system.isFolder(named) ? dirname(named) : named;
    const found = await inspectFolder(system, resolve(bin), "environment");
    if (typeof found !== "string") return found;
    throw new UsageError(
      `HARNESS_POSTGRES_BIN: ${found}. Set it to the folder that contains postgres and initdb, or unset it.`,
      {
        code: "BAD_POSTGRES_BIN",
      },
    );
  }
  const initdb = onPath(system, "initdb");
  if (!initdb) tried.push("initdb: not on PATH");
  const majors = existsSync(versionsFolder) ? readdirSync(versionsFolder).sort((a, b) => Number(b) - Number(a)) : [];
  const places = [
    ...(initdb ? [[dirname(followLinks(initdb)), "path"] as const] : []),
    ...majors.map((major) => [join(versionsFolder, major, "bin"), "Debian's folder"] as const),
  ];
  for (const [bin, how] of places) {
    const found = await inspectFolder(system, bin, how);
    if (typeof found !== "string") return found;
    tried.push(found);
  }
  return findPrivateCopy(POSTGRES_PACKAGES, { system, cache: options.cache ?? cacheFolder(system.env) });
}

const followLinks = (path: string): string => (existsSync(path) ? realpathSync(path) : path);

/** Returns the installation in a folder, or a string that says why it is unusable. */
async function inspectFolder(
  system: FindSystem,
  bin: string,
  how: PostgresInstallation["how"],
  env: Record<string, string> = {},
): Promise<PostgresInstallation | string> {
  const lacking = ["postgres", "initdb"].find((name) => !system.isExecutable(join(bin, name)));
  if (lacking) return `${bin} has no program ${lacking}`;
  const server = join(bin, "postgres");
  const { stdout, stderr } = await system.run(server, ["--version"], { env: { ...system.env, ...env } });
  const version = /\(PostgreSQL\) (\d[\w.]*)/.exec(stdout)?.[1];
  if (!version)
    return `${server} --version does not answer like PostgreSQL: ${(stderr || stdout).trim().split("\n")[0]}`;
  if (Number.parseInt(version, 10) < OLDEST_MAJOR) return `${server} is version ${version}; ${TOO_OLD}`;
  const real = dirname(followLinks(server));
  const root = real.replace(/\/usr\/lib\/postgresql\/\d+\/bin$|\/[^/]+$/, "") || "/";
  return { how, version, bin: real, root, libraries: env.LD_LIBRARY_PATH?.split(":").map(followLinks) ?? [] };
}

const TOO_OLD = `${OLDEST_MAJOR} or later is needed`;

const POSTGRES_PACKAGES: Recipe<PostgresInstallation> = {
  name: "postgresql",
  inspect: (system, server, how, env) => inspectFolder(system, dirname(server), how, env),
  async choose(apt) {
    // The `postgresql` metapackage has the distribution's default major version.
    const major = /^\d+/.exec((await apt.candidates(["postgresql"])).get("postgresql") ?? "")?.[0];
    if (major === undefined) return undefined;
    if (Number(major) < OLDEST_MAJOR) return `postgresql ${major}; ${TOO_OLD}`;
    const files = ["bin/postgres", "bin/initdb", "lib/pgcrypto.so", "lib/uuid-ossp.so"];
    return { packages: [`postgresql-${major}`], programs: files.map((file) => `.${DEBIAN}/${major}/${file}`) };
  },
};
