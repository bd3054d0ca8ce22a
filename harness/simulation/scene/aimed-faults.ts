import { type CommandFault, DOWN_MS, GRACE_MS } from "../../contracts/command-fault.ts";
import type { Actor } from "./actor.ts";
import type { Link } from "./link.ts";
import type { Stage } from "./stage.ts";
import type { Switchboard } from "./switchboard.ts";

/**
 * Carries out the faults that strike at commands, and heals them. `Link` drops the command itself where `SEARCH_FAULTS` says so. Redis fails only for
 * the processes, so that the connections of the simulation stay open.
 */
export class AimedFaults {
  private readonly heals = new Set<() => void>();
  /** For each process that is cut off: what must be done to a new connection of it. */
  private readonly partitions = new Set<(link: Link) => void>();
  private readonly stage: Stage;
  private readonly switchboard: Switchboard;
  private readonly fail: (error: unknown) => void;

  constructor(stage: Stage, switchboard: Switchboard, fail: (error: unknown) => void) {
    this.stage = stage;
    this.switchboard = switchboard;
    this.fail = fail;
    switchboard.onLink = (link) => {
      for (const hold of this.partitions) hold(link);
    };
  }

  /** @param healed is called when a fault that lasts is over */
  strike({ name, ms = 0 }: CommandFault, link: Link, actor: Actor, healed: () => void): void {
    const lasting = (heal: () => void) =>
      this.until(ms, () => {
        healed();
        heal();
      });
    const strikes: Record<CommandFault["name"], () => void> = {
      "worker-kill": () => actor.kill(),
      "worker-terminate": () => actor.terminate(GRACE_MS),
      "worker-stop": () => lasting(actor.pause()),
      "worker-clock": () => {
        actor.changeClock({ stepMs: ms });
        this.heals.add(() => actor.changeClock({ offsetMs: 0 }));
      },
      "delay-request": () => this.until(ms, link.up.hold()),
      "delay-reply": () => this.until(ms, link.down.hold()),
      "lose-reply"() {},
      reset() {},
      partition: () => lasting(this.cutOff(actor)),
      "redis-kill": () => lasting(this.takeRedisDown()),
      "redis-restart": () => this.afterReply(link, () => this.until(DOWN_MS, this.takeRedisDown())),
      "redis-failover": () => this.failOver(link),
    };
    strikes[name]();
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

  private afterReply(link: Link, act: () => void): void {
    link.afterReply = () => this.stage.after(0, act);
    this.heals.add(() => {
      link.afterReply = undefined;
    });
  }

  private cutOff(actor: Actor): () => void {
    const releases: (() => void)[] = [];
    const hold = (link: Link) => {
      if (link.actor === actor) releases.push(link.up.hold(), link.down.hold());
    };
    for (const link of this.switchboard.links) hold(link);
    this.partitions.add(hold);
    return () => {
      this.partitions.delete(hold);
      for (const release of releases) release();
    };
  }

  /** Redis keeps its keys, and forgets its scripts. Returns the function that brings it back. */
  private takeRedisDown(): () => void {
    const { switchboard } = this;
    switchboard.redisOutages += 1;
    for (const link of [...switchboard.links]) if (link.isToRedis) link.hangUp();
    this.stage.flushScripts().catch(this.fail);
    return () => {
      switchboard.redisOutages -= 1;
    };
  }

  /** The replica has all that happened before this command. */
  private failOver(link: Link): void {
    const release = link.up.hold();
    const prepared = this.stage.snapshot().then((restore) => {
      this.afterReply(link, () => {
        const bringBack = this.takeRedisDown();
        restore().then(() => this.until(DOWN_MS, bringBack), this.fail);
      });
      release();
    });
    prepared.catch(this.fail);
  }
}
