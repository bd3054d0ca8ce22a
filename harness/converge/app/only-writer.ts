// SYNC-CHANGED: while only one replica has acted, no conflict can explain that a sync takes back what it showed.
// A calm run cannot find this: it has the same mistake if that needs no fault, and it sees no view between two syncs.
import { same, show, showBeside } from "../values.ts";
import type { World } from "../world/world.ts";
import { listFresh, listLeaves } from "./copy.ts";
import type { Device } from "./device.ts";
import { type Act, isShown } from "./history.ts";

/** Nothing expires within this time, which the timers of a storage may take. */
const SHORTEST_LIFE_MS = 100;

export class OnlyWriter {
  private readonly world: World;
  /** Up to generator 4, every change by a sync is a failure. Stored seeds and counterexamples rely on that. */
  private readonly forbidsAnyChange: boolean;
  private writer: Device | undefined;
  private expected: unknown;
  /** The views that the writer had before `expected`. */
  private readonly earlier: unknown[] = [];
  /** The view after its last action, once a sync has changed that. */
  private replaced: { view: unknown } | undefined;
  /** The actions that have shown their effect without the server. If one shows none, it had none. */
  private readonly localActions = new Set<string>();
  private last: Act | undefined;
  private firstWallMs = 0;
  /** The view right after its last action, while another call was under way, and the new values of that action. */
  private between: { view: unknown; fresh: readonly string[] } | undefined;
  /**
   * - `acting`: its action is under way, so its view may change.
   * - `restarted`: it may show less until it has synced.
   * - `off`: the right view is not known in this schedule.
   */
  private state: "acting" | "steady" | "restarted" | "off";

  constructor(world: World, forbidsAnyChange: boolean) {
    this.world = world;
    this.forbidsAnyChange = forbidsAnyChange;
    this.state = world.adapter.application!.definition.syncChangesView ? "off" : "steady";
  }

  get isOn(): boolean {
    return this.state !== "off";
  }

  beginAction(act: Act): void {
    const { device } = act;
    const seeded = this.world.adapter.application!.habits?.seeded;
    const lacksSeed = this.writer === undefined && seeded !== undefined && !same(device.view, seeded.view);
    // The server may take the requests of two open actions in either order.
    const isConcurrent = !this.forbidsAnyChange && device.isIn("action") && device.requests.length > 0;
    if (this.writer === undefined) this.firstWallMs = act.wallMs;
    this.writer ??= device;
    this.last = act;
    this.between = undefined;
    this.replaced = undefined;
    const isUnknown = this.state === "restarted" || lacksSeed || isConcurrent || this.writer.index !== device.index;
    this.state = !this.isOn || isUnknown ? "off" : "acting";
  }

  /** The right view is not known from here on: an action may have its effect later, by a timer, or a restore has taken data. */
  giveUp(): void {
    this.state = "off";
  }

  noteRestart({ index }: Device): void {
    if (this.isOn && index === this.writer?.index) this.state = "restarted";
  }

  /** A wall clock has stepped. */
  noteClockStep(): void {
    this.firstWallMs = Number.NEGATIVE_INFINITY;
  }

  noteBetween(view: unknown, fresh: readonly string[]): void {
    this.between = { view, fresh };
  }

  judgeView(device: Device): void {
    if (!this.isOn || device.index !== this.writer?.index || device.isBusy) return;
    if (this.mayHaveExpired(device)) this.giveUp();
    else this.judgeOverlap(device);
    if (this.state === "acting" && this.mayShowLater()) this.giveUp();
    if (!this.isOn) return;
    if (this.state === "acting") {
      this.earlier.push(this.last!.viewBefore);
      this.expected = device.view;
    }
    if (same(device.view, this.expected)) this.state = "steady";
    else if (this.state === "steady") this.judgeChange(device);
  }

  judgeAtRest(devices: readonly Device[]): void {
    const device = devices[this.writer?.index ?? -1];
    if (!this.isOn || device === undefined || this.mayHaveExpired(device)) return;
    if (!same(device.view, this.expected)) this.judgeChange(device);
    if (this.world.failure || !this.world.hasChanged) return;
    this.world.coverage.count("synced changes of an only writer");
    if (this.replaced) this.world.coverage.count("changes taken for the work of a sync");
  }

  private mayHaveExpired({ process }: Device): boolean {
    const { expires } = this.world.adapter.application!.habits ?? {};
    return !this.forbidsAnyChange && expires === true && process.wallMs() - this.firstWallMs > SHORTEST_LIFE_MS;
  }

  /** Whether a later sync may rightly bring the effect of the last action, or remove that of a rejected one. */
  private mayShowLater(): boolean {
    const act = this.last!;
    if (this.forbidsAnyChange || act.outcome === "open") return false;
    if (act.outcome === "rejected") return true;
    if (!isShown(act)) return !this.localActions.has(act.step.name);
    if (!act.isAnswered) this.localActions.add(act.step.name);
    return false;
  }

  /** A view between two overlapping calls may be half done. But the new values that the action had shown in it must stay. */
  private judgeOverlap(device: Device): void {
    if (this.between === undefined) return;
    const { view: between, fresh } = this.between;
    this.between = undefined;
    const read = this.forbidsAnyChange ? listLeaves : listFresh;
    const [before, after] = [read(between), read(device.view)];
    if (fresh.some((value) => before.includes(value) && !after.includes(value))) this.fail(device, between);
  }

  private judgeChange(device: Device): void {
    const { view } = device;
    const { expected, replaced } = this;
    if (replaced && same(view, replaced.view)) this.fail(device, view, expected, "in between, ");
    else if (this.forbidsAnyChange || this.takesBack(view)) this.fail(device, expected);
    else {
      this.replaced ??= { view: expected };
      this.earlier.push(expected);
      this.expected = view;
    }
  }

  /**
   * A guess: a change that brings a value which the writer has never shown is the server's work, such as an id or a time. A wrong guess misses
   * a sync that spoils data in the same way in every run, so the report names it.
   */
  private takesBack(view: unknown): boolean {
    const { expected, earlier } = this;
    if (earlier.some((old) => same(old, view))) return true;
    const known = new Set(listLeaves([expected, earlier]));
    if (listLeaves(view).some((leaf) => !known.has(leaf))) return false;
    const haveSame = (list: (value: unknown) => unknown[]) =>
      same(list(view).map(show).sort(), list(expected).map(show).sort());
    // A written value is gone, back or there twice, or only the order has changed.
    return !haveSame(listFresh) || haveSame(listLeaves);
  }

  private fail({ index, id, view }: Device, expected: unknown, actual = view, when = ""): void {
    this.world.fail(
      "SYNC-CHANGED",
      index,
      `${id} is the only writer, and still shows ${showBeside(expected, actual)}`,
      `${when}${showBeside(actual, expected)}`,
    );
  }
}
