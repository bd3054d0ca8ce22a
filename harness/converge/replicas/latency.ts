// Simulates network latency. Code takes no virtual time, so a whole sync and the next edit would get the same
// timestamp, which cannot happen on real devices. Wall clocks therefore advance by 1 ms between a cause and its effect.
// Independent events, such as edits on two devices, can still have the same timestamp.
import type { World } from "../world/world.ts";

/** Advances `Date.now()` on every replica without firing any timer. */
export function moveWallClocks(world: World, ms: number): void {
  for (const { clock } of world.regions) clock.ms += ms;
  world.latestMs += ms;
}

export class Latency {
  private readonly world: World;
  /**
   * The number of the first message sent in the current millisecond, and the devices that have been active in that
   * millisecond.
   */
  private firstMessage = 0;
  private readonly activeDevices = new Set<number>();

  constructor(world: World) {
    this.world = world;
  }

  beforeArrival(message: number): void {
    if (message >= this.firstMessage) this.tick();
    this.activeDevices.add(this.world.mail.to[message]!);
  }

  /**
   * Advances the wall clocks by 1 ms if this device has already been active in the current millisecond. Call it before
   * each action or sync.
   */
  beforeCall(index: number): void {
    if (this.activeDevices.has(index)) this.tick();
    this.activeDevices.add(index);
  }

  private tick(): void {
    moveWallClocks(this.world, 1);
    this.beginMillisecond();
  }

  /** Resets the record of activity in the current millisecond. Call it whenever the wall clocks advance. */
  beginMillisecond(): void {
    this.firstMessage = this.world.mail.count;
    this.activeDevices.clear();
  }
}
