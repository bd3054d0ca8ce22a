import { createHash, randomBytes } from "node:crypto";
import { chownSync, existsSync, mkdirSync, renameSync, rmSync, statfsSync, statSync, writeFileSync } from "node:fs";
import { userInfo } from "node:os";
import { join, relative } from "node:path";
import { UnavailableError } from "../core/errors.ts";
import { cacheFolder } from "../core/folders.ts";
import { type CommandOptions, runCommand } from "../core/run-command.ts";
import { makeSupervisedTempFolder, type Supervisor } from "../core/supervisor/parent.ts";
import { tryOr } from "../core/try-or.ts";
import { allowRunServer } from "../sandbox/current.ts";
import { ADMIN_DATABASE, MAIN_DATABASE, SUPERUSER, socketIn } from "./address.ts";
import type { PostgresInstallation } from "./find.ts";

/** The PostgreSQL binaries, with the environment and user with which to run them. */
export interface PostgresRuntime {
  bin: string;
  env: NodeJS.ProcessEnv;
  /** The user that runs the binaries. Undefined for the current user. */
  user: { uid: number; gid: number } | undefined;
  /** Identifies the PostgreSQL build in the `initdb` cache, even if its binaries were copied elsewhere. */
  identity: string;
  supervisor: Supervisor;
}

/** Changes to PostgreSQL's default configuration. */
export interface ServerVariant {
  /** Server settings, each as `name=value`. */
  settings: readonly string[];
  /** SQL that runs in the template databases, so that it applies to every database. */
  templateSql: string;
  /**
   * The name of an empty file to create in the data folder. A simulation later writes the virtual time into this file.
   */
  emptyFile: string;
}

/** Resolves with the output of a program that must succeed. */
async function run(file: string, args: readonly string[], options: CommandOptions = {}): Promise<string> {
  const { exitCode, stdout, stderr } = await runCommand(file, args, { ...options, cwd: "/" });
  if (exitCode === 0) return stdout;
  throw new UnavailableError(`${file} failed: ${stderr.trim().slice(0, 500) || `exit code ${exitCode}`}`);
}

/**
 * Chooses the user and the binaries with which to run PostgreSQL, which refuses to run as root. Under root, the server
 * runs as `nobody`, from a copy of the binaries if that user cannot read the originals.
 */
export async function preparePostgresRuntime(
  found: PostgresInstallation,
  supervisor: Supervisor,
): Promise<PostgresRuntime> {
  const { size, mtimeMs } = statSync(join(found.bin, "postgres"));
  const at = (move: (path: string) => string, user: PostgresRuntime["user"]): PostgresRuntime => ({
    bin: move(found.bin),
    env: { PATH: process.env.PATH, LC_ALL: "C", LD_LIBRARY_PATH: found.libraries.map(move).join(":") },
    user,
    identity: `${found.bin} ${size} ${mtimeMs} ${user?.uid}`,
    supervisor,
  });
  if (process.getuid?.() !== 0) return withUserName(at(String, undefined));
  const [uid, gid] = await Promise.all(["-u", "-g"].map((flag) => run("id", [flag, "nobody"])));
  const user = { uid: Number(uid), gid: Number(gid) };
  const inPlace = at(String, user);
  const canRun = await run(join(found.bin, "postgres"), ["--version"], inPlace).then(Boolean, () => false);
  if (canRun) return inPlace;
  const folder = makeSupervisedTempFolder(supervisor);
  chownSync(folder, user.uid, user.gid);
  const parts = ["bin", "lib", "lib64", "share", "usr"].map((part) => join(found.root, part)).filter(existsSync);
  await run("cp", ["-a", ...parts, folder], { supervisor });
  return at((path) => join(folder, relative(found.root, path)), user);
}

/**
 * `initdb` refuses a uid without a name, as under `docker run --user`. If nss_wrapper is installed, it supplies one.
 */
function withUserName(programs: PostgresRuntime): PostgresRuntime {
  if (process.platform !== "linux" || tryOr(() => userInfo().username, "")) return programs;
  const passwd = join(makeSupervisedTempFolder(programs.supervisor), "passwd");
  writeFileSync(passwd, `holdfast:x:${process.getuid!()}:${process.getgid!()}::/:/bin/false\n`);
  const wrapper = { LD_PRELOAD: "libnss_wrapper.so", NSS_WRAPPER_PASSWD: passwd, NSS_WRAPPER_GROUP: "/etc/group" };
  return { ...programs, env: { ...programs.env, ...wrapper } };
}

const MEMORY = "/dev/shm";
/** The free space required to use /dev/shm. A container's default of 64 MB is too small for a server. */
const MIN_FREE_BYTES = 2 ** 30;

/** Creates a server's folder, in /dev/shm if that has room, because each database reset creates and removes files. */
export function makeServerFolder({ user }: PostgresRuntime, supervisor: Supervisor): string {
  const space = existsSync(MEMORY) ? statfsSync(MEMORY) : undefined;
  const hasRoom = space !== undefined && space.bavail * space.bsize >= MIN_FREE_BYTES;
  const folder = makeSupervisedTempFolder(supervisor, hasRoom ? MEMORY : undefined);
  if (user) chownSync(folder, user.uid, user.gid);
  allowRunServer(socketIn(folder));
  return folder;
}

const INITDB = `-U ${SUPERUSER} -A trust -E UTF8 --locale=C --no-sync --wal-segsize=1`.split(" ");
/**
 * `initdb` options for English collation, which most servers use, without depending on the system's locales. Needs
 * PostgreSQL 15 with ICU.
 */
const ENGLISH = ["--locale-provider=icu", "--icu-locale=en-US"];

/** Creates the `data` directory in a server's folder. `initdb` is slow, so its output is cached for later runs. */
export async function copyData(
  programs: PostgresRuntime,
  folder: string,
  variant: ServerVariant | undefined,
  source: string | undefined,
): Promise<void> {
  const { supervisor } = programs;
  const data = join(folder, "data");
  const hash = createHash("sha1").update([programs.identity, ...INITDB, ...ENGLISH, variant?.templateSql].join());
  const cached = join(cacheFolder(), "postgres-data", hash.digest("hex").slice(0, 16));
  if (source !== undefined || existsSync(cached))
    return void (await run("cp", ["-a", source ?? cached, data], { supervisor }));
  await initialise(programs, data, variant);
  const fresh = `${cached}.making-${randomBytes(4).toString("hex")}`;
  supervisor.ownFolder(fresh);
  try {
    mkdirSync(join(cached, ".."), { recursive: true });
    await run("cp", ["-a", data, fresh], { supervisor });
    renameSync(fresh, cached);
  } catch {
    // Another run filled the cache first, or the cache is read-only. This server already has its own copy of the data.
    rmSync(fresh, { recursive: true, force: true });
  }
  supervisor.disownFolder(fresh);
}

async function initialise(programs: PostgresRuntime, data: string, variant: ServerVariant | undefined): Promise<void> {
  const initdb = (more: readonly string[]) =>
    run(join(programs.bin, "initdb"), ["-D", data, ...INITDB, ...more], programs);
  await initdb(ENGLISH).catch(() => initdb([]));
  const alone = ["--single", "-F", "-j", "-c", "exit_on_error=on", "-D", data];
  const runSql = (database: string, input: string) =>
    run(join(programs.bin, "postgres"), [...alone, database], { ...programs, input });
  if (variant) {
    const { templateSql, emptyFile } = variant;
    for (const template of ["template0", "template1"]) await runSql(template, templateSql.replace(/\n+/g, "\n"));
    writeFileSync(join(data, emptyFile), "");
    if (programs.user) chownSync(join(data, emptyFile), programs.user.uid, programs.user.gid);
  }
  await runSql(ADMIN_DATABASE, `create database ${MAIN_DATABASE}`);
}
