import { once } from "node:events";
import { existsSync } from "node:fs";
import { delimiter, dirname, join } from "node:path";
import { registerEnvFileSecrets } from "../core/env-files.ts";
import { UsageError } from "../core/errors.ts";
import { redactSecrets, registerSecret } from "../core/secrets.ts";
import { killUserPrograms, type Supervisor } from "../core/supervisor/parent.ts";
import { isInPrivateNetwork } from "../sandbox/current.ts";
import { spawnUserProgram } from "../sandbox/programs.ts";
import {
  assertAddressesRedirectable,
  findDatabaseScheme,
  findUserServerAddresses,
  redirectAddressesToTestServers,
} from "../sandbox/servers/own-servers.ts";
import { watchUserServers } from "../sandbox/servers/watch.ts";
import { POSTGRES_PORT } from "./address.ts";
import { openGateway } from "./gateway.ts";
import { openScratchRedis } from "./scratch-redis.ts";

/** The folder of the nearest package.json, where `npm run` would run a command. */
function findProject(file: string): string {
  for (let folder = dirname(file); folder !== dirname(folder); folder = dirname(folder))
    if (existsSync(join(folder, "package.json"))) return folder;
  return dirname(file);
}

export interface CommandOptions {
  /** The path of the simulation file. */
  file: string;
  /**
   * The setup command's working directory. Defaults to the nearest folder with a package.json, searching upwards from
   * `file`.
   */
  cwd?: string | undefined;
  /** The variables that the setup command inherits. Default: those of this process. */
  environment?: NodeJS.ProcessEnv | undefined;
  /** The variables of `--env`, which may have placeholders. */
  given?: Readonly<Record<string, string>> | undefined;
  /** The folder with the server's Unix socket. */
  folder: string;
  supervisor: Supervisor;
  /** Kills the setup command when aborted. */
  signal?: AbortSignal | undefined;
  /** Rewrites each SQL statement before it is sent to the server. */
  rewrite(sql: string): string;
}

/** Leaves out the variables that name a worker's address, because the setup runs before any worker. */
function fillPlaceholders(given: Readonly<Record<string, string>>, places: object): Record<string, string> {
  const fill = (value: string) =>
    value.replace(/\{(url|host|port|pgport)\}/g, (_, place) => Reflect.get(places, place));
  return Object.fromEntries(
    Object.entries(given)
      .filter(([, value]) => !/\{(sentinels|nodes|worker|effects|http|baseUrl)\}/.test(value))
      .map(([name, value]) => [name, fill(value)]),
  );
}

const KEPT_CHARACTERS = 2_000;

/**
 * Runs the user's setup command as a real process. Its PostgreSQL environment variables point to a temporary,
 * password-protected port of the private server.
 */
export async function runSetupCommand(command: string, options: CommandOptions): Promise<void> {
  const { file, folder, supervisor, rewrite, environment = process.env, given = {} } = options;
  const cwd = options.cwd ?? findProject(file);
  const project = { cwd, environment, commands: [command], given };
  const addresses = findUserServerAddresses(project);
  assertAddressesRedirectable(addresses, project);
  registerEnvFileSecrets(cwd, [command]);
  const stop = new AbortController();
  const fail = (error: Error) => stop.abort(error);
  const signal = AbortSignal.any([stop.signal, ...(options.signal ? [options.signal] : [])]);
  const guard = watchUserServers({ cwd, kinds: ["postgres", "redis"], addresses, onRefusal: fail });
  const scheme = findDatabaseScheme(addresses);
  const gateway = await openGateway(folder, { scheme, rewrite, fail, isSetup: true }, environment);
  registerSecret(gateway.password);
  const redis = await openScratchRedis(supervisor, fail);
  try {
    if (isInPrivateNetwork()) await gateway.listen((client) => gateway.server.accept(client), POSTGRES_PORT);
    const env = {
      ...gateway.environment,
      ...redirectAddressesToTestServers(addresses, { postgres: gateway.address, redis: redis.address }),
      ...fillPlaceholders(given, { ...redis.address, pgport: gateway.address.port }),
      // The program's own role may not exist before the setup has run.
      ...gateway.variables,
      PATH: [join(findProject(file), "node_modules", ".bin"), given.PATH ?? process.env.PATH].join(delimiter),
    };
    signal.throwIfAborted();
    const child = spawnUserProgram(supervisor, "sh", ["-c", command], { cwd, env, stdio: ["ignore", "pipe", "pipe"] });
    let output = "";
    for (const stream of [child.stdout!, child.stderr!])
      stream.setEncoding("utf8").on("data", (text: string) => (output = (output + text).slice(-2 * KEPT_CHARACTERS)));
    const [code, endedBy] = await once(child, "close", { signal }).catch((error: unknown) => {
      killUserPrograms(supervisor);
      child.kill("SIGKILL");
      throw signal.aborted ? signal.reason : error;
    });
    guard.check();
    stop.signal.throwIfAborted();
    const refuse = (what: string) =>
      new UsageError(`The PostgreSQL setup command, \`${command}\` in ${cwd}, ${what}`, { code: "BAD_SIMULATION" });
    const lastOutput = redactSecrets(output).slice(-KEPT_CHARACTERS).trim();
    if (code !== 0) throw refuse(`ended with ${endedBy ?? `exit code ${code}`}:\n${lastOutput}`);
    if (!gateway.wasUsed())
      throw refuse(
        "never connected to the private server. It must read the server's address from DATABASE_URL, or from PGHOST and PGPORT.",
      );
  } finally {
    guard.close();
    await Promise.all([gateway.close(), redis.close()]);
  }
}
