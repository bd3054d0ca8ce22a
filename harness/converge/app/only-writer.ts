// SYNC-CHANGED: while only one replica has acted, no conflict can explain a change of its view.
import { same, showBeside } from "../values.ts";
import type { World } from "../world/world.ts";
import { listLeaves } from "./copy.ts";
import type { Device } from "./device.ts";

export class OnlyWriter {
  private readonly world: World;
  private writer: number | undefined;
  private expected: unknown;
  /** The view right after its last action, while another call was under way, and the new values of that action. */
  private between: { view: unknown; fresh: readonly string[] } | undefined;
  /**
   * - `acting`: its action is under way, so its view may change.
   * - `restarted`: it may show less until it has synced.
   * - `off`: the right view is not known in this schedule.
   */
  private state: "acting" | "steady" | "restarted" | "off";

  constructor(world: World) {
    this.world = world;
    this.state = world.adapter.application!.definition.syncChangesView ? "off" : "steady";
  }

  get isOn(): boolean {
    return this.state !== "off";
  }

  beginAction({ index, view }: Device): void {
    const seeded = this.world.adapter.application!.habits?.seeded;
    const lacksSeed = this.writer === undefined && seeded !== undefined && !same(view, seeded.view);
    this.writer ??= index;
    this.between = undefined;
    this.state = !this.isOn || this.state === "restarted" || lacksSeed || this.writer !== index ? "off" : "acting";
  }

  /** The action may have its effect later, by a timer. */
  giveUp(): void {
    this.state = "off";
  }

  noteRestart({ index }: Device): void {
    if (this.isOn && index === this.writer) this.state = "restarted";
  }

  noteBetween(view: unknown, fresh: readonly string[]): void {
    this.between = { view, fresh };
  }

  judgeView(device: Device): void {
    if (!this.isOn || device.index !== this.writer || device.isBusy) return;
    this.judgeOverlap(device);
    if (this.state === "acting") this.expected = device.view;
    if (same(device.view, this.expected)) this.state = "steady";
    else if (this.state === "steady") this.fail(device, this.expected);
  }

  /** A view between two overlapping calls may be half done. But the new values that the action had shown in it must stay. */
  private judgeOverlap(device: Device): void {
    if (this.between === undefined) return;
    const { view: between, fresh } = this.between;
    this.between = undefined;
    const [before, after] = [listLeaves(between), listLeaves(device.view)];
    if (fresh.some((value) => before.includes(value) && !after.includes(value))) this.fail(device, between);
  }

  judgeAtRest(devices: readonly Device[]): void {
    const device = devices[this.writer ?? -1];
    if (!this.isOn || device === undefined) return;
    if (!same(device.view, this.expected)) this.fail(device, this.expected);
    else if (this.world.hasChanged) this.world.coverage.count("synced changes of an only writer");
  }

  private fail({ index, id, view }: Device, expected: unknown): void {
    this.world.fail(
      "SYNC-CHANGED",
      index,
      `${id} is the only writer, and still shows ${showBeside(expected, view)}`,
      showBeside(view, expected),
    );
  }
}
