// The environment of the tested program: a private PostgreSQL, and variables that redirect it from the user's servers
// to private ones.

import { readEnvDefaults } from "../../core/env-defaults.ts";
import { registerEnvFileSecrets } from "../../core/env-files.ts";
import { UsageError } from "../../core/errors.ts";
import { normalizeHostPort } from "../../core/host-names.ts";
import type { RedisNodeAddress } from "../../core/redis-url.ts";
import { registerEnvSecrets, registerSecret } from "../../core/secrets.ts";
import type { Supervisor } from "../../core/supervisor/parent.ts";
import type { ServerSetOptions } from "../../jobs/outages/lanes.ts";
import { openMovedClock } from "../../jobs/outages/ticks.ts";
import { MAIN_DATABASE, makeEnvironment, POSTGRES_PORT, SUPERUSER } from "../../postgres/address.ts";
import { type Gateway, type GatewayOptions, openGateway } from "../../postgres/gateway.ts";
import { hasPolicies } from "../../postgres/logins.ts";
import type { EnvVariables, TestServerAddress } from "../../sandbox/servers/addresses.ts";
import { listRedisDatabases } from "../../sandbox/servers/addresses.ts";
import {
  assertAddressesRedirectable,
  findDatabaseScheme,
  findUserServerAddresses,
  type Project,
  redirectAddressesToTestServers,
  type UserServerAddress,
} from "../../sandbox/servers/own-servers.ts";
import { type ServerWatch, watchUserServers } from "../../sandbox/servers/watch.ts";
import type { Database } from "../../service/effect-lists.ts";
import type { MovedClock } from "../../service/moved-clock.ts";
import { type AppPlan, listCommands } from "../../service/plan.ts";
import type { CommandIo } from "../io.ts";
import type { Run } from "../run.ts";
import { setUpDatabase } from "./set-up-database.ts";

type Owner = Pick<Run<"app">, "supervisor" | "breakOff">;

export interface AppTestEnvironmentOptions {
  plan: AppPlan;
  postgres?: string | undefined;
  topology: string;
  listen: number | undefined;
  externalServer: RedisNodeAddress | undefined;
  /** Whether the run needs a fake wall clock that can be fast-forwarded. */
  movesClock?: boolean;
}

export interface AppTestEnvironment {
  /** An in-memory copy of the plan, with added environment variables that point to the test servers. */
  plan: AppPlan;
  environment: EnvVariables;
  /** Overrides `environment` for the user's tests. */
  testVariables: EnvVariables;
  /** The value of `--postgres`. */
  postgresSetup: string | undefined;
  /** The test PostgreSQL's direct address, which Holdfast's own queries use to bypass the proxy. */
  database: Database | undefined;
  /** The proxy through which the tested programs reach the private PostgreSQL. */
  gateway: Gateway | undefined;
  /** The fake wall clock shared by servers and workers. Undefined: they use the system clock. */
  clock: MovedClock | undefined;
  /** Creates another private PostgreSQL and fake clock, if the run uses them, for a parallel trial. */
  openForLane: ServerSetOptions["openForLane"];
  /** Stops the run if a program has tried to reach the user's own servers. */
  guard: Pick<ServerWatch, "check">;
  /** Aborts with a UsageError if the tested programs use a server other than the test servers. */
  stopped: AbortSignal;
  /**
   * Stops the run if no program has connected to the test PostgreSQL. Call this after the first jobs have completed.
   */
  requireDatabaseUse(): void;
  close(): Promise<void>;
}

/** Placeholders for the Redis address, which differs per worker. */
const REDIS_PLACES = { url: "{url}", host: "{host}", port: "{port}", nodes: "{nodes}", sentinels: "{sentinels}" };
/** The placeholder for the PostgreSQL port, which differs per worker. */
const POSTGRES_PORT_PLACE = "{pgport}";
const USUAL_REDIS_PORT = 6_379;

/**
 * Sets up the tested program's environment: its test PostgreSQL and redirected variables.
 * @throws UsageError before any user command runs, if one would reach the user's real Redis or PostgreSQL
 */
export async function openAppTestEnvironment(
  wanted: AppTestEnvironmentOptions,
  run: Owner,
  given: CommandIo,
): Promise<AppTestEnvironment> {
  const io = addEnvDefaults(wanted.plan, given);
  const { plan, postgres, externalServer } = wanted;
  const { cwd, environment, progress } = io;
  const allowed = externalServer
    ? [externalServer.path ?? normalizeHostPort(externalServer.host, externalServer.port)]
    : [];
  const project = { cwd, environment, commands: listCommands(plan), given: plan.env, allowed };
  const addresses = listProtectedAddresses(wanted, project);
  const stop = new AbortController();
  const kinds = postgres === undefined ? (["redis"] as const) : (["redis", "postgres"] as const);
  const fail = (error: Error) => {
    stop.abort(error);
    run.breakOff(error);
  };
  const supervisor = await run.supervisor();
  const guard = watchUserServers({ cwd, kinds, addresses, onRefusal: fail });
  const hooks = { fail, scheme: findDatabaseScheme(addresses) };
  // Keep the database numbers of the user's Redis URLs, except on a cluster, which has only database 0, or an external
  // server, where only the given database may be used.
  const keepsDatabase = wanted.topology !== "cluster" && !externalServer;
  const databases = listRedisDatabases(
    Object.fromEntries(
      addresses
        .filter(({ isInUse }) => isInUse)
        .map(({ variable, file }) => [variable, (file?.variables ?? environment)[variable]]),
    ),
  );
  if (!keepsDatabase && databases.length > 1)
    progress.note(
      `Your environment variables refer to the Redis databases ${databases.join(", ")}. With --redis or a cluster, Holdfast maps them all to one database.`,
    );
  const redis: TestServerAddress = { ...REDIS_PLACES, password: externalServer?.password, keepsDatabase };
  async function openForLane(owner: Supervisor, shown: CommandIo) {
    const clock = wanted.movesClock
      ? await openMovedClock(plan, owner, (line) => shown.progress.note(line))
      : undefined;
    const database =
      postgres === undefined ? undefined : await startDatabase(postgres, plan.env, hooks, owner, shown, clock);
    const redirected = redirectAddressesToTestServers(addresses, { postgres: database?.address, redis });
    // With several Redis servers, the run sets REDIS_URLS itself, to list them all.
    if (/^(cluster|redlock)$/.test(wanted.topology)) delete redirected.REDIS_URLS;
    return {
      plan: { ...plan, env: { ...redirected, ...database?.variables, ...plan.env } },
      environment: database?.gateway.environment ?? io.environment,
      database: database && { address: { ...database.socket, user: SUPERUSER, database: MAIN_DATABASE, ssl: false } },
      gateway: database?.gateway,
      clock,
      close: async () => await database?.close(),
    };
  }
  const first = await openForLane(supervisor, io).catch((error: unknown) => {
    guard.close();
    throw error;
  });
  return {
    ...first,
    postgresSetup: postgres,
    // Suppress the database setup's messages, which the first setup has already printed.
    openForLane: (owner) => openForLane(owner, { ...io, progress: { ...progress, note() {} } }),
    // Test runners set NODE_ENV to `test` only if it is unset, so the tests do not get its default.
    testVariables: plan.tests === undefined ? {} : { NODE_ENV: given.environment.NODE_ENV },
    guard,
    stopped: stop.signal,
    requireDatabaseUse() {
      guard.check();
      if (first.gateway?.wasUsed() === false)
        stop.abort(new UsageError(POSTGRES_UNUSED_MESSAGE, { code: "OTHER_POSTGRES" }));
    },
    async close() {
      guard.check();
      guard.close();
      await first.close();
    },
  };
}

/**
 * The values of `--env-defaults` count as exported variables, so their addresses are redirected and their secrets
 * redacted.
 */
function addEnvDefaults({ envDefaults }: AppPlan, io: CommandIo): CommandIo {
  if (envDefaults === undefined) return io;
  const defaults = readEnvDefaults(envDefaults, io.cwd, io.environment);
  registerEnvSecrets(defaults);
  return { ...io, environment: { ...io.environment, ...defaults } };
}

const BYPASSES_ROW_SECURITY_WARNING =
  "The database has row-level security, which the superuser in the run's DATABASE_URL bypasses. " +
  `To use one of your own roles, add --env 'DATABASE_URL=postgres://ROLE@127.0.0.1:${POSTGRES_PORT_PLACE}/${MAIN_DATABASE}'.`;

const POSTGRES_UNUSED_MESSAGE =
  "In the baseline run without faults, the program never connected to the private PostgreSQL. It may be using another database, so the run was stopped. " +
  "Make the program read the address from DATABASE_URL, or from PGHOST and PGPORT. If it needs no database, remove --postgres.";

/** Lists the addresses of the user's own servers that this run replaces with test servers. */
function listProtectedAddresses(wanted: AppTestEnvironmentOptions, project: Project): UserServerAddress[] {
  const { postgres, listen = USUAL_REDIS_PORT } = wanted;
  registerEnvFileSecrets(project.cwd, project.commands);
  // Exempt the port that the run will listen on. The guard allows connections to it only once the run has bound it.
  const all = findUserServerAddresses({
    ...project,
    allowed: [...(project.allowed ?? []), normalizeHostPort("localhost", listen)],
  });
  const addresses = all.filter(({ kind }) => kind === "redis" || postgres !== undefined);
  assertAddressesRedirectable(addresses, project);
  return addresses;
}

async function startDatabase(
  written: string,
  given: AppPlan["env"],
  hooks: Pick<GatewayOptions, "fail" | "scheme">,
  supervisor: Supervisor,
  io: CommandIo,
  clock: MovedClock | undefined,
) {
  const { environment, progress } = io;
  const server = await setUpDatabase(written, given, supervisor, io, clock?.serverEnvironment);
  const gateway = await openGateway(server.folder, { isParallel: true, ...hooks }, environment);
  registerSecret(gateway.password);
  if (await hasPolicies(server.folder, MAIN_DATABASE)) progress.note(BYPASSES_ROW_SECURITY_WARNING);
  // Holdfast's own queries bypass the PostgreSQL proxy, so that they are not counted as the program's database traffic.
  const socket = { host: server.folder, port: POSTGRES_PORT };
  const placed = makeEnvironment(gateway.address.host, POSTGRES_PORT_PLACE, gateway.password, hooks.scheme);
  return {
    gateway,
    socket,
    address: { ...gateway.address, url: placed.DATABASE_URL!, port: POSTGRES_PORT_PLACE },
    variables: { ...gateway.variables, ...placed },
    close: () => gateway.close().finally(server.end),
  };
}
