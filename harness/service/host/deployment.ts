// Starts one instance of the user's service, with a private Redis and PostgreSQL, proxies in front of them, and stubs
// for external hosts.

import { randomUUID } from "node:crypto";
import { setMaxListeners } from "node:events";
import type { Socket } from "node:net";
import { freePort } from "../../core/ports.ts";
import { DEFAULT_REDIS_PORT } from "../../core/redis-url.ts";
import { makeSupervisedTempFolder } from "../../core/supervisor/parent.ts";
import { unlessAborted } from "../../core/waiting.ts";
import type { ByteConnection, ConnectionAcceptor } from "../../core/wire.ts";
import { ConnectionOwners, sourceEnvironment } from "../../faults/proxy/owners.ts";
import { MAIN_DATABASE, POSTGRES_PORT } from "../../postgres/address.ts";
import type { Gateway } from "../../postgres/gateway.ts";
import { type LoginResolver, Logins } from "../../postgres/logins.ts";
import type { RedisInstallation } from "../../redis/find-system.ts";
import { type RedisServer, startRedisServer } from "../../redis/server.ts";
import { isInPrivateNetwork, requireRedisLogin } from "../../sandbox/current.ts";
import type { ServerWatch } from "../../sandbox/servers/watch.ts";
import { isTlsHandshake } from "../../traffic/link.ts";
import { Databases } from "../data/data.ts";
import { JobFiles } from "../data/job-files.ts";
import type { Database } from "../effect-lists.ts";
import { makeEnvironment } from "../environment.ts";
import { type AppPlan, roleOf } from "../plan.ts";
import type { StubRouter } from "../providers/stub-router.ts";
import { QueueWaits } from "../queues/queue-waits.ts";
import type { LoadedScenario } from "../scenario/load.ts";
import { ScenarioExecutor } from "../scenario/player.ts";
import { PRODUCER } from "../scenario/trial.ts";
import type { Environment } from "../shell.ts";
import { Instruments, type ProcessInstruments } from "./instruments.ts";
import { JobSideEffectLog } from "./job-effects.ts";
import type { SourceLineFinder } from "./places.ts";
import { LOOPBACK, relay, TcpListenerGroup } from "./ports.ts";
import { Processes, type ProcessOptions, type ServiceProcess } from "./processes.ts";
import { RealTimeTestbed } from "./real-time-testbed.ts";
import { type SendingProcess, TrafficProxy } from "./traffic.ts";
import { UserChecks } from "./user-checks.ts";

/**
 * The isolation for one run: a throwaway PostgreSQL, and a guard that stops the service from connecting to the user's
 * real databases.
 */
export interface IsolatedEnvironment {
  plan: AppPlan;
  environment: Environment;
  /** Overrides `environment` for the user's tests. */
  testVariables?: Environment;
  /** The value of `--postgres`. */
  postgresSetup?: string | undefined;
  database: Database | undefined;
  gateway: Gateway | undefined;
  guard: Pick<ServerWatch, "check">;
  stopped: AbortSignal;
  close(): Promise<void>;
}

export interface DeploymentOptions extends Omit<ProcessOptions, "traffic" | "fail"> {
  redis: RedisInstallation;
  /** An additional port on which Redis is reachable. Defaults to 6379 in a private network. */
  listen: number | undefined;
  /** The hard-coded HTTP port of a service that ignores the PORT environment variable. */
  fixedPort?: number | undefined;
  backgroundWindowMs: number;
  redisEnv?: Record<string, string> | undefined;
  openSurroundings(): Promise<IsolatedEnvironment>;
  onUnstubbedHost(host: string): void;
}

/**
 * Intercepts a PostgreSQL connection that the user's tests open. The handler calls `connect` to open the upstream
 * connection to the server.
 */
export type TestConnectionHandler = (connect: (logins: LoginResolver) => ByteConnection) => ByteConnection;

export class Deployment {
  readonly traffic = new TrafficProxy();
  readonly places: SourceLineFinder;
  readonly ports = new TcpListenerGroup();
  readonly effects = new JobSideEffectLog();
  readonly checks: UserChecks;
  readonly processes: Processes;
  readonly data: Databases;
  readonly files: JobFiles;
  readonly waits: QueueWaits;
  readonly testbed: RealTimeTestbed;
  readonly player: ScenarioExecutor;
  /** The clients and setup state of the other scenarios that reuse this instance of the service, by scenario name. */
  readonly playersByScenario = new Map<string, ScenarioExecutor>();
  /**
   * The PostgreSQL databases that the service itself connects to. These are never mistaken for a test database that
   * replaces the main one.
   */
  readonly namedDatabases = new Set<string>();
  /** Aborts when this instance of the service is shut down or has a fatal error. */
  readonly signal: AbortSignal;
  readonly options: DeploymentOptions;
  /** Receives each line that the service prints. */
  onOutput: ((line: string) => void) | undefined;
  /** The name of a process that tried to connect to Redis with TLS. */
  tlsClient: string | undefined;
  private readonly id = randomUUID();
  private readonly owners = new ConnectionOwners(this.id);
  private readonly stop = new AbortController();
  private readonly surroundings: IsolatedEnvironment;
  readonly redis: RedisServer;
  readonly outside: StubRouter;
  readonly instruments: Instruments;
  private readonly logins = new Logins();
  private recordedProducerVariables: Promise<Environment> | undefined;
  private producerInstruments: Promise<ProcessInstruments> | undefined;
  private acceptFromTests: TestConnectionHandler = (connect) => connect(this.logins);

  /** Starts Redis and PostgreSQL. The user's service starts later, in `startService`. */
  static async open(options: DeploymentOptions, scenario: LoadedScenario): Promise<Deployment> {
    const { redis, supervisor } = options;
    const server = await startRedisServer({
      redis,
      supervisor,
      folder: makeSupervisedTempFolder(supervisor),
      name: "redis",
      password: requireRedisLogin(),
      env: options.redisEnv ?? {},
    });
    try {
      return new Deployment(options, scenario, server, await options.openSurroundings());
    } catch (error) {
      await server.stop();
      throw error;
    }
  }

  private constructor(
    options: DeploymentOptions,
    scenario: LoadedScenario,
    redis: RedisServer,
    surroundings: IsolatedEnvironment,
  ) {
    const { plan, cwd, backgroundWindowMs, supervisor, onUnstubbedHost } = options;
    const { traffic, ports, stop, effects } = this;
    const { signal } = stop;
    const fail = (error: unknown) => {
      // The service may have failed because Holdfast blocked a connection to one of the user's real servers. If so,
      // report that instead.
      surroundings.guard.check();
      stop.abort(error);
    };
    setMaxListeners(0, signal);
    for (const other of [options.signal, surroundings.stopped]) {
      if (other.aborted) stop.abort(other.reason);
      other.addEventListener("abort", () => stop.abort(other.reason), { signal });
    }
    this.options = options;
    this.redis = redis;
    this.surroundings = surroundings;
    this.signal = signal;
    this.checks = new UserChecks({ plan, cwd, supervisor, signal, makeEnvironment: () => this.makeTestEnvironment() });
    const onLine = (name: string, line: string) => {
      this.checks.noteLine(name, line);
      effects.readLine(this.processes.members.find((member) => member.name === name)!.worker, line);
      this.onOutput?.(line);
      options.onLine?.(name, line);
    };
    this.processes = new Processes({ ...options, traffic, signal, fail, onLine });
    this.data = new Databases(redis.admin, surroundings.database);
    this.waits = new QueueWaits(this.data, traffic, (kind) => this.places.tell(kind));
    this.files = new JobFiles(plan, cwd, options.outputFolder);
    const { processes, data, files, waits, hasPostgres } = this;
    this.testbed = new RealTimeTestbed({
      processes,
      traffic,
      data,
      effects,
      files,
      waits,
      signal,
      backgroundWindowMs,
      recoverWithinMs: plan.recoverWithinMs,
    });
    this.player = new ScenarioExecutor(scenario, this.testbed, cwd);
    const { stubs } = this.player;
    this.instruments = new Instruments({
      plan,
      cwd,
      supervisor,
      hasPostgres,
      stubs,
      traffic,
      ports,
      onUnstubbedHost,
      fail,
    });
    ({ outside: this.outside, places: this.places } = this.instruments);
  }

  get postgresSetup(): string | undefined {
    return this.surroundings.postgresSetup;
  }

  get hasPostgres(): boolean {
    return this.surroundings.database !== undefined;
  }

  /**
   * Starts the proxies, the stubs and the service's processes. Every process gets the extra environment `variables`.
   */
  async startService(variables: Environment = {}): Promise<void> {
    const { listen = isInPrivateNetwork() ? DEFAULT_REDIS_PORT : 0 } = this.options;
    const { members } = this.processes;
    const findMember = (from = 0, to = 0) => {
      const source = this.owners.findSource({ from, to });
      return source === TESTS_PROCESS_NAME ? undefined : (members.find(({ name }) => name === source) ?? members[0]);
    };
    const findSender = ({ remotePort, localPort }: Socket) => findMember(remotePort, localPort);
    if (listen > 0) await this.serveRedis(findSender, listen);
    if (isInPrivateNetwork())
      await this.surroundings.gateway?.listen(
        (client, from) => this.toPostgres(findMember(from, POSTGRES_PORT))(client),
        POSTGRES_PORT,
      );
    await this.outside.start(findSender);
    await this.effects.start(this.options.plan, members, this.traffic);
    const { hasStubs, http, allowedPorts } = this.options.plan;
    const reachesOnlyRedis = hasStubs && !http && !allowedPorts && !this.hasPostgres;
    await this.processes.start((member) => this.prepare(member, variables), !reachesOnlyRedis);
    await this.outside.serveKnownPorts(LOOPBACK, findSender);
    this.traffic.isStarting = false;
    // Commands sent at start-up are ignored later as background traffic, but only those of workers. An HTTP server may
    // send the same ones to handle a request.
    const { routineKinds } = this.traffic;
    const groups = this.processes.workers.map(({ group }) => group);
    for (const kind of routineKinds) if (!groups.includes(kind.split(" ", 1)[0]!)) routineKinds.delete(kind);
  }

  private async prepare(member: ServiceProcess, variables: Environment) {
    const { plan, environment } = this.surroundings;
    const instruments = await this.instruments.open(member, { ...environment, ...plan.env });
    const own = {
      ...variables,
      ...instruments.variables,
      ...(await this.openServers(member)),
      PORT: String(this.options.fixedPort ?? (await freePort())),
    };
    const { env, fill } = makeEnvironment(plan, member.worker, own, environment);
    return { command: roleOf(plan, member.worker).command.map(fill), env: instruments.addHook(env) };
  }

  /**
   * The environment for `--start`, which leads its outside calls to the stubs.
   * @param isRecorded whether its database commands are recorded, and can be paused
   */
  async makeProducerEnvironment(isRecorded: boolean): Promise<Environment> {
    const { plan, environment } = this.surroundings;
    this.producerInstruments ??= this.instruments.open(undefined, { ...environment, ...plan.env });
    const { variables, addHook } = await this.producerInstruments;
    return addHook(
      await this.makeTestEnvironment({ ...variables, ...(isRecorded && (await this.openRecordedProducer())) }),
    );
  }

  private openRecordedProducer(): Promise<Environment> {
    const producer = { name: PRODUCER, group: PRODUCER, isUp: true, kill() {} };
    // It keeps the name of the tests, because a connection to a hard-coded port would otherwise be taken for a
    // worker's.
    this.recordedProducerVariables ??= this.openServers(producer).then((own) => ({
      ...own,
      ...sourceEnvironment(this.id, TESTS_PROCESS_NAME),
    }));
    return this.recordedProducerVariables;
  }

  /** The environment for the user's tests or job producer. Their database traffic is neither recorded nor paused. */
  async makeTestEnvironment(variables: Environment = {}, accept = this.acceptFromTests): Promise<Environment> {
    const { plan, environment, testVariables } = this.surroundings;
    this.acceptFromTests = accept;
    const own = { ...(await this.openServers(undefined)), PORT: String(await freePort()), ...variables };
    const { env } = makeEnvironment(plan, 0, own, { ...environment, ...testVariables });
    // Give the tests their original PORT, since they may rely on its default. The free port was needed only to expand
    // the `{http}` placeholder in other variables.
    return "PORT" in plan.env ? env : { ...env, PORT: environment.PORT };
  }

  /** Opens separate Redis and PostgreSQL ports for one process, so that its commands can be attributed to it. */
  private async openServers(member: (SendingProcess & { worker?: number }) | undefined): Promise<Environment> {
    const redisPort = await this.serveRedis(() => member);
    const effectsUrl = this.effects.findUrl(member?.worker ?? 0);
    const postgresPort = await this.surroundings.gateway?.listen(this.toPostgres(member));
    return {
      REDIS_URL: `redis://${LOOPBACK}:${redisPort}`,
      REDIS_HOST: LOOPBACK,
      REDIS_PORT: String(redisPort),
      ...(postgresPort && { PGPORT: String(postgresPort) }),
      ...(effectsUrl && { EFFECTS_URL: effectsUrl }),
      ...sourceEnvironment(this.id, member?.name ?? TESTS_PROCESS_NAME),
    };
  }

  private async serveRedis(
    findSender: (socket: Socket) => SendingProcess | undefined,
    wantedPort?: number,
  ): Promise<number> {
    const server = this.ports.dial(this.redis.port, this.redis.host);
    const port = await this.ports.listen((socket) => {
      const sender = findSender(socket);
      relay(socket, sender ? this.traffic.intercept(sender, server, {}) : server);
      // Redis never answers a TLS handshake, so the worker would look busy until its startup timed out.
      socket.once("data", (first: Buffer) => {
        if (!sender || this.options.plan.http || !isTlsHandshake(first)) return;
        this.tlsClient ??= sender.name;
        socket.destroy(new Error("Redis offers no TLS"));
      });
    }, wantedPort);
    return port;
  }

  private toPostgres(member: SendingProcess | undefined): ConnectionAcceptor {
    const connect = (client: ByteConnection, logins: LoginResolver) =>
      this.surroundings.gateway!.server.acceptWith(logins, client);
    if (!member) return (client) => this.acceptFromTests((logins) => connect(client, logins));
    const resolve: LoginResolver["resolve"] = (startup, directory) => {
      const { user, database } = this.logins.resolve(startup, directory);
      this.namedDatabases.add(database);
      return { user, database: database === MAIN_DATABASE ? (this.data.served?.name ?? database) : database };
    };
    const server: ConnectionAcceptor = (client) => connect(client, { resolve });
    return this.traffic.intercept(member, this.testbed.movableSessions?.wrap(server) ?? server, {
      host: "postgres",
      isToPostgres: true,
    });
  }

  /** Runs `work`, but rejects as soon as the service fails or the run is aborted. */
  async runUntilAborted<Result>(work: () => Promise<Result>): Promise<Result> {
    const { signal } = this;
    signal.throwIfAborted();
    try {
      return await unlessAborted(signal, work());
    } catch (error) {
      this.surroundings.guard.check();
      throw signal.reason ?? error;
    }
  }

  async close(): Promise<void> {
    this.stop.abort();
    await this.processes.close();
    this.ports.close();
    this.outside.close();
    this.data.close();
    await Promise.all([this.surroundings.close(), this.redis.stop(), this.effects.close()]);
  }
}

const TESTS_PROCESS_NAME = "tests";
