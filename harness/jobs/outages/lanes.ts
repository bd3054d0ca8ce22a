// A pool of server sets (lanes), each with its own Redis and PostgreSQL. Each set runs one fault test at a time, so
// several sets allow parallel tests.

import { reservePort } from "../../core/ports.ts";
import { DEFAULT_REDIS_PORT } from "../../core/redis-url.ts";
import { makeSupervisedTempFolder, type Supervisor } from "../../core/supervisor/parent.ts";
import { isInPrivateNetwork } from "../../sandbox/current.ts";
import { findTimetable } from "../../service/plan.ts";
import type { KeysLeftByBaseline } from "../infer/stored-work.ts";
import type { Outside } from "./outside.ts";
import type { RoundOptions } from "./round-resources.ts";
import { type AppServerOptions, openAppServers } from "./servers.ts";

/**
 * The PostgreSQL and fake clock that belong to one set of servers, and the environment variables that point to them.
 */
export type ServerEnvironment = Pick<RoundOptions, "plan" | "environment" | "database"> &
  Pick<AppServerOptions, "gateway" | "clock">;

/**
 * The options for starting Redis and PostgreSQL for parallel tests. The first test uses the database, clock and
 * supervisor given here, and others get new ones.
 */
export interface ServerSetOptions
  extends Omit<AppServerOptions, "workers" | "seed" | "takePort" | "baselineKeys">,
    ServerEnvironment {
  /** An extra Redis port, for programs with a hard-coded one. Undefined means 6379, and 0 means no extra port. */
  listen: number | undefined;
  openForLane(supervisor: Supervisor): Promise<ServerEnvironment & { close(): Promise<void> }>;
}

export type ServerSet = ServerEnvironment &
  Pick<RoundOptions, "servers" | "supervisor" | "temporaryFolder" | "freePorts" | "instruments">;

type RunningServerSet = ServerSet & { closers: (() => Promise<unknown>)[]; hasFixedPorts: boolean };

/**
 * Whether a server set must be replaced after a clock jump. Its rows have future timestamps, so its clock cannot go
 * back, and a clock that is ahead breaks programs such as gunicorn. A private network keeps its set, because it has
 * room for only one PostgreSQL.
 */
const hasIrreversibleClockJump = ({ plan, clock, gateway }: ServerSet): boolean =>
  clock?.isMoved === true && gateway !== undefined && !findTimetable(plan) && !isInPrivateNetwork();

export class ServerSetPool {
  private readonly options: ServerSetOptions;
  private readonly outside: Outside;
  private readonly all: RunningServerSet[] = [];
  private areFixedPortsFree = true;
  private readonly baselineKeys: KeysLeftByBaseline = {};
  private readonly busy = new Set<ServerSet>();
  private readonly closers: (() => Promise<unknown>)[][] = [];

  constructor(options: ServerSetOptions, outside: Outside) {
    this.outside = outside;
    this.options = options;
  }

  /**
   * Runs `work` on a free set of servers, starting one if needed. The one set that listens on hard-coded ports such as
   * 6379 is preferred.
   */
  async use<Result>(work: (lane: ServerSet) => Promise<Result>): Promise<Result> {
    const lane = this.all.find((one) => !this.busy.has(one)) ?? (await this.open());
    this.busy.add(lane);
    try {
      return await work(lane);
    } finally {
      if (hasIrreversibleClockJump(lane)) await this.discard(lane);
      this.busy.delete(lane);
    }
  }

  private async discard(lane: RunningServerSet): Promise<void> {
    this.all.splice(this.all.indexOf(lane), 1);
    for (const close of lane.closers.splice(0).reverse()) await close();
    if (lane.hasFixedPorts) this.areFixedPortsFree = true;
  }

  async close(): Promise<void> {
    await Promise.all(
      this.closers.map(async (ofLane) => {
        for (const close of ofLane.reverse()) await close();
      }),
    );
  }

  private async open(): Promise<RunningServerSet> {
    const hasFixedPorts = this.areFixedPortsFree;
    this.areFixedPortsFree = false;
    const closers: (() => Promise<unknown>)[] = [];
    const number = this.closers.push(closers);
    const own = { ...this.options };
    if (number > 1) {
      // Give each set of servers its own process group, because each fault test ends by killing the leftover processes
      // in its group.
      const supervisor = { ...own.supervisor, group: number };
      const { close, ...surroundings } = await own.openForLane(supervisor);
      closers.push(close);
      Object.assign(own, surroundings, { supervisor, runId: `${own.runId}-${number}` });
      own.temporaryFolder = makeSupervisedTempFolder(supervisor);
    }
    const { plan, listen } = own;
    async function takePort(): Promise<number> {
      const { port, release } = await reservePort();
      closers.push(async () => release());
      return port;
    }
    const servers = await openAppServers({
      ...own,
      takePort,
      baselineKeys: this.baselineKeys,
      workers: plan.workers,
      seed: plan.seed,
    });
    closers.push(servers.close);
    if (hasFixedPorts) {
      if (listen) await servers.serveAt(listen);
      if (listen === undefined || (isInPrivateNetwork() && listen !== DEFAULT_REDIS_PORT))
        await servers.serveUsualPort();
    }
    const freePorts = await Promise.all(Array.from({ length: plan.workers }, takePort));
    const instruments = await this.outside.openWorkers(plan, own.environment);
    const lane = { ...own, servers, freePorts, instruments, closers, hasFixedPorts };
    this.all.splice(hasFixedPorts ? 0 : this.all.length, 0, lane);
    return lane;
  }
}
