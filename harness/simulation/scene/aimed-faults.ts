import type { CommandFault, OrdinaryEvent } from "../../contracts/command-fault.ts";
import { DOWN_MS } from "../../contracts/search-faults.ts";
import { ERRORS } from "../../postgres/errors.ts";
import { canFail, makeFailingQuery } from "../../postgres/faults.ts";
import { encodeError, type SqlError } from "../../postgres/protocol.ts";
import { SHORT_FAULT_MS } from "../../search/strategy.ts";
import type { Link } from "../../traffic/link.ts";
import type { RedisErrorState } from "../redis/commands/server.ts";
import type { Actor } from "./actor.ts";
import { findReplicas } from "./redis-layout.ts";
import type { SimulationStage } from "./stage.ts";
import type { Switchboard } from "./switchboard.ts";
import { TEST } from "./traffic.ts";

/**
 * A schedule can delay a command's reply so that an ordinary event, such as adding a job, happens meanwhile. That event
 * waits this long, so that the command reaches its server first.
 */
const EVENT_DELAY_MS = 1;

interface FaultEvents {
  fail(error: unknown): void;
  /** Records a fault's delayed effect in the timeline. */
  note(actor: Actor, text: string): void;
}

/**
 * Injects and heals the faults that target a specific command. For faults that drop the command itself (see
 * `SEARCH_FAULTS`), the connection's `Link` does the dropping. Redis outages affect only the processes under test, so
 * that the test's own connections stay open.
 */
export class AimedFaults {
  /**
   * Triggers an ordinary event, such as adding a job or starting a worker, while a command is delayed. It resolves once
   * the event has happened. The workload that offers such events sets this callback.
   */
  onEvent: ((event: OrdinaryEvent) => Promise<void>) | undefined;
  isHoldingStep = false;
  private readonly heals = new Set<() => void>();
  /** Callbacks that apply the active faults to each new connection. */
  private readonly onLink = new Set<(link: Link<Actor>) => void>();
  private readonly stage: SimulationStage;
  private readonly switchboard: Switchboard;
  private readonly fail: FaultEvents["fail"];
  private readonly note: FaultEvents["note"];

  constructor(stage: SimulationStage, switchboard: Switchboard, { fail, note }: FaultEvents) {
    this.stage = stage;
    this.switchboard = switchboard;
    this.fail = fail;
    this.note = note;
    switchboard.onLink = (link) => {
      for (const act of this.onLink) act(link);
    };
  }

  /**
   * Injects a fault at the command that `actor` is sending on `link`.
   * @param healed called when a fault with a duration has ended
   */
  strike(fault: CommandFault, link: Link<Actor>, actor: Actor, healed: () => void): void {
    const { name, ms = 0, closesPort, isInside, afterRows, meanwhile } = fault;
    const lasting = (heal: () => void) =>
      this.until(ms, () => {
        healed();
        heal();
      });
    const { stage } = this;
    const server = link.redisServer;
    const trouble = (kind: RedisErrorState, begun = link.up.hold()) =>
      this.once(stage.trouble(server, kind, ms), begun, lasting);
    const strikes: Partial<Record<CommandFault["name"], () => void>> = {
      "worker-kill": () => actor.kill(),
      "worker-terminate": () => actor.terminate(actor.graceMs),
      "worker-stop": () => lasting(actor.pause()),
      "worker-clock": () => {
        actor.changeClock({ stepMs: ms });
        this.heals.add(() => actor.changeClock({ offsetMs: 0 }));
      },
      // With `afterRows`, delay the statement only briefly, while the scenario installs the PostgreSQL trigger
      // that pauses it between rows.
      "delay-request": () => this.until(afterRows ? SHORT_FAULT_MS : ms, isInside ? link.holdCommit() : link.up.hold()),
      "delay-reply": () => this.until(ms, link.down.hold()),
      "reset-after-apply"() {},
      reset() {},
      partition: () => lasting(this.cutOff(actor)),
      refuse: () => lasting(this.refuseConnections(server)),
      "redis-kill(emptied=no)": () => lasting(this.takeRedisDown(server)),
      "redis-restart": () => this.afterReply(link, () => this.until(DOWN_MS, this.takeRedisDown(server))),
      "redis-failover": () => this.failOver(link),
      "redis-oom": () => trouble("redis-oom"),
      "redis-read-only": () => trouble("redis-read-only"),
      "redis-loading": () => trouble("redis-loading", this.takeRedisDown(server)),
      "redis-script-flush": () => void stage.flushScripts(server).then(link.up.hold(), this.fail),
      "reset-handshake": () => this.breakHandshakes(link, actor, "reset"),
      "close-handshake": () => this.breakHandshakes(link, actor, "closed"),
      "postgres-restart": () => {
        if (closesPort) this.until(ms / 2, this.closePostgresPort());
        lasting(this.takePostgresDown());
      },
      "postgres-close": () => link.hangUp(encodeError("FATAL", ERRORS.shutdown)),
      "postgres-cancel": () => failStatement(link, ERRORS.statement_timeout),
      "postgres-conflict": () => failStatement(link, ERRORS.conflict),
      "managed-failover": () => this.demote(link),
      "managed-failover(old=closed)": () => {
        for (const old of this.switchboard.links) {
          if (!old.actor || !old.isToRedis || old.redisServer !== server) continue;
          old.closesAtReadOnly = true;
          this.heals.add(() => old.hangUp());
        }
        this.demote(link);
      },
      "replica-lag": () => {
        const lags = Promise.all(findReplicas(stage.layout, server).map((replica) => stage.lag(replica)));
        const begins = lags.then((heals) => () => Promise.all(heals.map((heal) => heal())));
        this.once(begins, link.up.hold(), lasting);
      },
    };
    if (meanwhile) this.holdDuring(meanwhile, ms, (name === "delay-reply" ? link.down : link.up).hold());
    else if (strikes[name]) strikes[name]();
    else this.once(this.injectAsPlan(name, server), link.up.hold(), lasting);
  }

  /**
   * Injects a server fault as `sim.inject` does. That is slower, because the schedule must start again with the fault
   * proxy.
   */
  private injectAsPlan(name: string, server: number): Promise<() => unknown> {
    const { promise, resolve, reject } = Promise.withResolvers<() => unknown>();
    this.stage.inTest(0, () => void this.stage.inject(`${name}(target=node:${server + 1})`, []).then(resolve, reject));
    return promise;
  }

  private holdDuring(event: OrdinaryEvent, afterMs: number, release: () => void): void {
    this.isHoldingStep = true;
    const endHold = (): void => {
      this.isHoldingStep = false;
      release();
    };
    this.stage.inTest(EVENT_DELAY_MS, () => {
      Promise.resolve(this.onEvent?.(event)).then(() => this.until(afterMs, endHold), this.fail);
    });
  }

  /**
   * Injects a fault that is not tied to a command. A clock offset is never undone, because the jump back would be a
   * second fault.
   */
  strikeAtMoment({ name, ms = 0 }: CommandFault, actor: Actor): void {
    const strikes: Partial<Record<CommandFault["name"], () => void>> = {
      "worker-kill": () => actor.kill(),
      "worker-terminate": () => actor.terminate(actor.graceMs),
      "worker-clock": () => actor.changeClock({ offsetMs: ms }),
      "worker-stop": () => this.until(ms, actor.pause()),
      partition: () => this.until(ms, this.cutOff(actor)),
      refuse: () => this.until(ms, this.refuseConnections(0)),
      "redis-kill(emptied=no)": () => this.until(ms, this.takeRedisDown(0)),
      "postgres-restart": () => this.until(ms, this.takePostgresDown()),
    };
    strikes[name]!();
  }

  healAll(): void {
    for (const heal of [...this.heals]) heal();
    this.heals.clear();
  }

  private until(ms: number, heal: () => void): void {
    const once = () => {
      if (!this.heals.delete(once)) return;
      cancel();
      heal();
    };
    const cancel = this.stage.after(ms, once);
    this.heals.add(once);
  }

  /**
   * Starts a fault's duration only once `begins` resolves, because a real server takes time to enter the faulty state.
   */
  private once(begins: Promise<() => unknown>, begun: () => void, lasting: (heal: () => void) => void): void {
    const waiting = () => {};
    this.heals.add(waiting);
    begins.then((end) => {
      const heal = () => void Promise.resolve(end()).catch(this.fail);
      if (this.heals.delete(waiting)) lasting(heal);
      else heal();
      begun();
    }, this.fail);
  }

  /**
   * Makes Redis read-only for its existing connections. A real server cannot tell old connections from new, so it is
   * briefly read-only for all.
   */
  private demote({ redisServer, up }: Link<Actor>): void {
    const { stage } = this;
    if (stage.demote) stage.demote(redisServer);
    else
      this.once(stage.trouble(redisServer, "redis-read-only", DOWN_MS), up.hold(), (heal) => this.until(DOWN_MS, heal));
  }

  /**
   * Cuts a process's connections to a Redis server, and then breaks the same number of reconnects as soon as they send
   * their first bytes.
   */
  private breakHandshakes(struck: Link<Actor>, actor: Actor, how: "reset" | "closed"): void {
    const isHit = (link: Link<Actor>) =>
      link.actor === actor && link.isToRedis && link.redisServer === struck.redisServer;
    const open = [...this.switchboard.links].filter(isHit);
    let left = open.length;
    const reset = (link: Link<Actor>) => {
      if (!isHit(link) || left-- <= 0) return;
      link.onFirstBytes = () => {
        this.note(actor, `a new connection was ${how} in its handshake`);
        // Clients handle these differently: a reset raises an error, while an orderly close only ends the stream.
        if (how === "reset") link.cut();
        else link.hangUp();
      };
    };
    for (const link of open) link.cut();
    this.onLink.add(reset);
    this.heals.add(() => this.onLink.delete(reset));
  }

  private afterReply(link: Link<Actor>, act: () => void): void {
    link.afterReply = () => this.stage.after(0, act);
    this.heals.add(() => {
      link.afterReply = undefined;
    });
  }

  private cutOff(actor: Actor): () => void {
    const releases: (() => void)[] = [];
    const hold = (link: Link<Actor>) => {
      if (link.actor === actor) releases.push(link.up.hold(), link.down.hold());
    };
    for (const link of this.switchboard.links) hold(link);
    this.onLink.add(hold);
    return () => {
      this.onLink.delete(hold);
      for (const release of releases) release();
    };
  }

  /**
   * Starts a Redis outage that keeps the keys but flushes the script cache. Returns a function that ends the outage.
   */
  private takeRedisDown(server: number): () => void {
    const endOutage = this.refuseConnections(server);
    this.stage.flushScripts(server).catch(this.fail);
    return endOutage;
  }

  /** Closes a Redis server's connections, and refuses new ones until the returned function is called. */
  private refuseConnections(server: number): () => void {
    const { switchboard } = this;
    switchboard.redisOutages.push(server);
    for (const link of [...switchboard.links]) if (link.isToRedis && link.redisServer === server) link.hangUp();
    return () => void switchboard.redisOutages.splice(switchboard.redisOutages.indexOf(server), 1);
  }

  /** Starts a PostgreSQL outage that keeps committed data. Returns a function that ends the outage. */
  takePostgresDown(): () => void {
    const { switchboard } = this;
    switchboard.postgresOutages += 1;
    this.stage.postgres?.shutDown((process) => process !== TEST);
    return () => {
      switchboard.postgresOutages -= 1;
    };
  }

  /**
   * Refuses connections to PostgreSQL, as between a shutdown and the next start. Returns a function that reopens the
   * port.
   */
  private closePostgresPort(): () => void {
    this.switchboard.postgresPortOutages += 1;
    return () => {
      this.switchboard.postgresPortOutages -= 1;
    };
  }

  /**
   * Simulates a failover that loses this command's write: snapshots the keys before the command, and restores them
   * after its reply.
   */
  private failOver(link: Link<Actor>): void {
    const release = link.up.hold();
    const server = link.redisServer;
    // Skip the snapshot if the command goes to a replica, which has no writes of its own to lose.
    const isReplica = this.stage.layout.servers[server]!.primary !== undefined;
    const snapshot = isReplica ? Promise.resolve(async () => {}) : this.stage.snapshot(server);
    const prepared = snapshot.then((restore) => {
      this.afterReply(link, () => {
        const bringBack = this.takeRedisDown(server);
        restore().then(() => this.until(DOWN_MS, bringBack), this.fail);
      });
      release();
    });
    prepared.catch(this.fail);
  }
}

function failStatement({ request }: Link<Actor>, error: SqlError): void {
  if (request?.batch && canFail(request.kind!, request.batch)) request.bytes = makeFailingQuery(request.kind!, error);
}
