import { existsSync } from "node:fs";
import { UnavailableError } from "../core/errors.ts";
import type { Supervisor } from "../core/supervisor/parent.ts";
import { copyData, makeServerFolder, type PostgresRuntime, type ServerVariant } from "./data-folder.ts";

/** Debian's PostgreSQL uses the system's time zone files. Without them, as in a bare container, it knows only GMT. */
const TIME_ZONE = existsSync("/usr/share/zoneinfo/UTC") ? "UTC" : "GMT";

/** Settings for a fast, disposable server: no durability, and no TCP port. */
const SETTINGS =
  `listen_addresses= fsync=off synchronous_commit=off full_page_writes=off wal_level=minimal max_wal_senders=0
  max_logical_replication_workers=0 checkpoint_timeout=1d max_wal_size=64MB shared_buffers=16MB max_connections=300 timezone=${TIME_ZONE} jit=off
  update_process_title=off dynamic_shared_memory_type=mmap log_min_messages=log log_checkpoints=off`.split(/\s+/);

/**
 * A shell script that runs the server. When its stdin closes, even because Holdfast was killed, it stops the server and
 * removes the folder. If it reads a line, it stops the server but keeps the folder. The supervisor's SIGKILL would
 * instead leak the server's shared memory segment.
 */
const KEEPER = `
folder=$1 server=$2; shift 2
trap '' PIPE
"$server" -D "$folder/data" -k "$folder" "$@" >&2 &
exec 2>/dev/null
if read -r _; then kill -INT $!; wait; exit; fi
backends=$(cat /proc/$!/task/$!/children || pgrep -P $!)
kill -QUIT $!; kill -CONT $backends; wait
rm -rf "$folder"`;

const WAIT_FOR_KEEPER = 'n=0; while [ -e "$1" ] && [ $((n += 1)) -lt 500 ]; do sleep 0.02; done';

export interface PostgresServer {
  /** The folder with the server's socket and its `data` directory. */
  folder: string;
  /** Ends the server, and removes the folder. */
  end(): void;
  /** Shuts the server down, but keeps its folder until the run ends, so that other servers can start from its data. */
  stop(): Promise<void>;
}

export interface ServerOptions {
  programs: PostgresRuntime;
  supervisor: Supervisor;
  /** Changes to PostgreSQL's default configuration. */
  variant?: ServerVariant;
  /** A stopped server's data directory to start from. It must have the same `variant`. Default: one empty database. */
  data?: string | undefined;
  /** Additional environment variables for the server, such as LD_PRELOAD for a fake clock. */
  serverEnv?: Readonly<Record<string, string>> | undefined;
}

/**
 * Starts a private server, which listens only on a socket in a folder of its own. It ends with this process at the
 * latest.
 */
export async function startPostgres({
  programs,
  supervisor,
  variant,
  data,
  serverEnv,
}: ServerOptions): Promise<PostgresServer> {
  const folder = makeServerFolder(programs, supervisor);
  await copyData(programs, folder, variant, data);
  const settings = [...SETTINGS, ...(variant?.settings ?? [])].flatMap((setting) => ["-c", setting]);
  const { user, env, bin } = programs;
  const keeper = supervisor.execa("sh", ["-c", KEEPER, "sh", folder, `${bin}/postgres`, ...settings], {
    ...user,
    env: { ...env, ...serverEnv },
    cwd: "/",
    detached: true,
    extendEnv: false,
    stdout: "ignore",
    buffer: false,
    reject: false,
  });
  const waitForKeeper = ["sh", "-c", WAIT_FOR_KEEPER, "sh", folder];
  const end = () => {
    supervisor.ownCommand(waitForKeeper);
    keeper.stdin!.end();
  };
  keeper.nodeChildProcess.on("exit", () => supervisor.disownCommand(waitForKeeper));
  let log = "";
  await new Promise<void>((resolve, reject) => {
    const fail = () => reject(new UnavailableError(`${bin}/postgres did not start: ${log.trim()}`));
    keeper.nodeChildProcess.on("error", reject);
    keeper.stderr!.on("end", fail).on("data", (chunk) => {
      log = (log + chunk).slice(-2_000);
      if (log.includes("ready to accept connections")) resolve();
    });
  }).catch((error: unknown) => {
    end();
    throw error;
  });
  return {
    folder,
    end,
    async stop() {
      keeper.stdin!.end("stop\n");
      await keeper;
    },
  };
}
