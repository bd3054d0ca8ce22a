// A lane is one set of servers, on which rounds are played sequentially. Rounds in different lanes run in parallel.
import { isInPrivateNetwork } from "../../core/own-servers/private-network.ts";
import { reservePort } from "../../core/ports.ts";
import { makeOwnedFolder, type Supervisor } from "../../core/supervisor/parent.ts";
import { findTimetable } from "../../program/plan.ts";
import type { BaselineKeys } from "../infer/stored-work.ts";
import type { RoundOptions } from "./round.ts";
import { type AppServerOptions, DEFAULT_PORT, openAppServers } from "./servers.ts";

/** The PostgreSQL and fake clock that belong to one set of servers, and the environment variables that point to them. */
export type ServerEnvironment = Pick<RoundOptions, "plan" | "environment" | "database"> &
  Pick<AppServerOptions, "gateway" | "clock">;

/** The options for starting sets of servers. The PostgreSQL, clock and supervisor given here belong to the first set. */
export interface ServerSetOptions
  extends Omit<AppServerOptions, "workers" | "seed" | "takePort" | "baselineKeys">,
    ServerEnvironment {
  /** An extra port of Redis, for programs with a hard-coded port. Undefined: 6379. 0: none. */
  listen: number | undefined;
  openForLane(supervisor: Supervisor): Promise<ServerEnvironment & { close(): Promise<void> }>;
}

export type ServerSet = ServerEnvironment &
  Pick<RoundOptions, "servers" | "supervisor" | "temporaryFolder" | "freePorts">;

type OpenLane = ServerSet & { closers: (() => Promise<unknown>)[]; hasFixedPorts: boolean };

/**
 * After a clock jump, a database has rows from the future, so its clock cannot go back. Later rounds get new servers, because a clock that is
 * ahead breaks some programs, such as gunicorn. A private network has room for only one PostgreSQL.
 */
const isStuckInFuture = ({ plan, clock, gateway }: ServerSet): boolean =>
  clock?.isMoved === true && gateway !== undefined && !findTimetable(plan) && !isInPrivateNetwork();

export class ServerSetPool {
  private readonly options: ServerSetOptions;
  private readonly all: OpenLane[] = [];
  private areFixedPortsFree = true;
  private readonly baselineKeys: BaselineKeys = {};
  private readonly busy = new Set<ServerSet>();
  private readonly closers: (() => Promise<unknown>)[][] = [];

  constructor(options: ServerSetOptions) {
    this.options = options;
  }

  /** Runs `work` on the first free set of servers, or on a new one. Only one set serves the fixed ports, and it comes first. */
  async use<Result>(work: (lane: ServerSet) => Promise<Result>): Promise<Result> {
    const lane = this.all.find((one) => !this.busy.has(one)) ?? (await this.open());
    this.busy.add(lane);
    try {
      return await work(lane);
    } finally {
      if (isStuckInFuture(lane)) await this.discard(lane);
      this.busy.delete(lane);
    }
  }

  private async discard(lane: OpenLane): Promise<void> {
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

  private async open(): Promise<OpenLane> {
    const hasFixedPorts = this.areFixedPortsFree;
    this.areFixedPortsFree = false;
    const closers: (() => Promise<unknown>)[] = [];
    const number = this.closers.push(closers);
    const own = { ...this.options };
    if (number > 1) {
      // Each set of servers has its own process group, because a round kills its whole group when it ends.
      const supervisor = { ...own.supervisor, group: number };
      const { close, ...surroundings } = await own.openForLane(supervisor);
      closers.push(close);
      Object.assign(own, surroundings, { supervisor, runId: `${own.runId}-${number}` });
      own.temporaryFolder = makeOwnedFolder(supervisor);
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
      if (listen === undefined || (isInPrivateNetwork() && listen !== DEFAULT_PORT)) await servers.serveUsualPort();
    }
    const freePorts = await Promise.all(Array.from({ length: plan.workers }, takePort));
    const lane = { ...own, servers, freePorts, closers, hasFixedPorts };
    this.all.splice(hasFixedPorts ? 0 : this.all.length, 0, lane);
    return lane;
  }
}
