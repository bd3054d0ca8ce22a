export interface TestRedisOptions {
  /**
   * `real`: Redis or Valkey; on Debian and Ubuntu it is fetched if there is none. `simulated`: Holdfast's model of
   * Redis. `auto`, the default: a real server if this machine has one, otherwise the model.
   */
  server?: "auto" | "real" | "simulated" | undefined;
  /** Default: `single`. The others need real servers. */
  topology?: "single" | "replicated" | "sentinel" | "cluster" | undefined;
  /** A `redis-server`, or its folder. Default: HARNESS_REDIS_BIN, or the one on PATH. */
  redisBin?: string | undefined;
  /** The user that clients must log in as. It needs a `password`. Default: `default`. */
  username?: string | undefined;
  /** The password that clients must give. */
  password?: string | undefined;
  /** True: clients must connect with TLS, and trust the certificate in `tls.ca` of the result. */
  tls?: boolean | undefined;
  /** Decides the random parts of faults, such as `probability` and `jitter`. Default: 1. */
  seed?: number | undefined;
  /** False: print no warning about a command that Redis Cluster would refuse. */
  clusterWarning?: boolean | undefined;
}

export interface TestRedisAddress {
  /** `redis://127.0.0.1:40123`. With a login and TLS: `rediss://app:secret@127.0.0.1:40123`. */
  readonly url: string;
  readonly host: string;
  readonly port: number;
  /** As in the options. */
  readonly username?: string;
  readonly password?: string;
  /** With the option `tls`: the options of `tls.connect` that trust the server's certificate. `ca` is PEM. */
  readonly tls?: { ca: string };
}

/** A Redis behind the fault proxy. */
export interface TestRedis extends TestRedisAddress {
  readonly kind: "real" | "simulated";
  /** `7.0.15`. */
  readonly version: string;
  /** `node:1`, `node:2`, ...: for a cluster client. */
  readonly nodes: readonly TestRedisAddress[];
  /** With the topology `sentinel`: the options `name` and `sentinels` of ioredis. */
  readonly sentinel: { name: string; sentinels: { host: string; port: number }[] } | undefined;
  /**
   * Starts faults, written as for `--faults`: `black-hole`, `lose-reply(command=SET, nth=1)`. Resolves when they are in
   * effect, or armed if they wait for a command. They last until they are healed, or as long as their `for=` says.
   */
  fault(faults: string): Promise<TestFault>;
  /** Heals every fault. */
  heal(): Promise<void>;
  /**
   * Another address of the same Redis, which faults and `commands` tell from the others. `url` itself is `client:1`.
   */
  client(): Promise<TestRedisClient>;
  /** What clients have sent since the start or the last `reset`, also if a fault kept it from the server. */
  commands(): Promise<SentCommand[]>;
  /** One sentence for each kind of command that Redis Cluster would refuse, or that the simulated server lacks. */
  warnings(): Promise<string[]>;
  /**
   * Lets time pass for the keys: each TTL, also of a hash field, becomes this much shorter. A number is in ms, and a
   * text has a unit: `"10m"`.
   */
  advanceClock(duration: number | string): Promise<void>;
  /**
   * Heals every fault, forgets keys, scripts, commands and warnings, and undoes CONFIG SET and changes of ACL users.
   * Addresses stay.
   */
  reset(): Promise<void>;
  /** Ends the servers and removes their files. It may be called again. */
  close(): Promise<void>;
}

export interface TestRedisClient extends TestRedisAddress {
  /** `client:2`, `client:3`, ...: its name in `target=` and in `commands`. */
  readonly name: string;
  /** Starts faults of the network for the connections to this address alone. */
  fault(faults: string): Promise<TestFault>;
}

export interface TestFault {
  /** Ends the fault, and resets the connections that it has left dead or read-only. It may be called again. */
  heal(): Promise<void>;
  /** False while the command that the fault waits for has not come. */
  hasFired(): Promise<boolean>;
}

export interface SentCommand {
  /** `client:1`. */
  client: string;
  /** `node:1`. */
  node: string;
  /** Upper case: `SET`. */
  name: string;
  args: string[];
  keys: string[];
}
