// The SYNC-CHANGED check: while only one replica has written, there are no conflicts, so a sync must not revert that
// replica's writes. A sequential baseline misses such a bug if it needs no fault, or is visible only between two syncs.
import { TEMPORARY_REVERT } from "../oracles/registry.ts";
import { same, show, showBeside } from "../values.ts";
import type { RecordedStep } from "../world/recorded-steps.ts";
import type { World } from "../world/world.ts";
import { listGeneratedStrings, listKeysAndPrimitives, listWrittenValues } from "./copy.ts";
import type { Device } from "./device.ts";
import { type ActionRecord, hasChangedLocalView } from "./history.ts";

/**
 * The shortest TTL that an application is assumed to use. Data that disappears sooner than this after being written is
 * a bug, and not an expiry.
 */
const MIN_DATA_TTL_MS = 100;

/** A reverted write: the only replica that has written showed `actual` instead of its own changes (`expected`). */
interface Revert {
  device: Device;
  expected: unknown;
  actual: unknown;
}

export class SingleWriterCheck {
  private readonly world: World;
  private writer: Device | undefined;
  private expected: unknown;
  /** Earlier views of the one replica that writes, to detect a sync that reverts to one of them. */
  private readonly earlier: unknown[] = [];
  /** The view that the last action produced. Set only if a later sync changed that view without reverting a write. */
  private replaced: { view: unknown } | undefined;
  /**
   * The names of the actions that are known to change the view without waiting for the server. If such an action
   * changes nothing, it is a no-op, and no later sync will apply it.
   */
  private readonly localActions = new Set<string>();
  /**
   * Whether a sync has put a new value in the place of one that an action wrote. That may be a server's correction, or
   * corruption.
   */
  private hasLostWrittenValue = false;
  private last: ActionRecord | undefined;
  private firstWallMs = 0;
  /**
   * A reverted write that a later sync may still restore. With `environment`, reporting waits for a full sync, so that
   * a temporary revert cannot mask a permanent loss.
   */
  private openRevert: Revert | undefined;
  private firstTemporaryRevert: Revert | undefined;
  /**
   * The view right after an action that raced with a sync, and the unique values that the action wrote, to check that
   * the sync does not erase them.
   */
  private intermediate: { view: unknown; fresh: readonly string[] } | undefined;
  /**
   * Whether the writer's view can be checked now.
   * - `acting`: the writer is running an action, so its view may change.
   * - `restarted`: the writer may be missing data until it has synced.
   * - `off`: the correct view is unknown for the remainder of this schedule.
   */
  private state: "acting" | "steady" | "restarted" | "off";

  constructor(world: World) {
    this.world = world;
    this.state = world.adapter.application!.definition.syncChangesView ? "off" : "steady";
  }

  get isEnabled(): boolean {
    return this.state !== "off";
  }

  get hasOpenRevert(): boolean {
    return this.openRevert !== undefined;
  }

  /**
   * Whether a full sync must first decide if a reverted write is permanently lost, because the next step would change
   * the expected data.
   */
  mustSettleRevertBefore({ event }: RecordedStep): boolean {
    return this.hasOpenRevert && ["action", "backlog", "wrong clock", "absence", "restore"].includes(event);
  }

  /** Fails the schedule if a reverted write has not been restored. Call it after a full sync. */
  failIfStillReverted(): void {
    if (this.openRevert) this.fail({ ...this.openRevert, actual: this.openRevert.device.view });
  }

  /**
   * Fails the schedule if a write disappeared and later came back. Call it last, so that more serious failures take
   * precedence.
   */
  failIfTemporarilyReverted(): void {
    if (!this.firstTemporaryRevert || this.world.failure) return;
    this.fail(this.firstTemporaryRevert, "in between, ");
    this.world.failure!.about = TEMPORARY_REVERT;
  }

  beginAction(act: ActionRecord): void {
    const { device } = act;
    const initialData = this.world.adapter.application!.profile?.initialData;
    const lacksSeed = this.writer === undefined && initialData !== undefined && !same(device.view, initialData.view);
    // With two actions pending, the server may process their requests in either order, so the correct view is unknown.
    const isConcurrent = device.hasPendingCall("action") && device.requests.length > 0;
    if (this.writer === undefined) this.firstWallMs = act.wallMs;
    this.writer ??= device;
    this.last = act;
    this.intermediate = undefined;
    this.replaced = undefined;
    const isUnknown = this.state === "restarted" || lacksSeed || isConcurrent || this.writer.index !== device.index;
    this.state = !this.isEnabled || isUnknown ? "off" : "acting";
  }

  /**
   * Stops checking that syncs preserve the only writer's data. Call it when the correct view becomes unknown, for
   * example after a debounced action or a restore from backup.
   */
  disable(): void {
    this.state = "off";
  }

  noteRestart(device: Device): void {
    if (device.index !== this.writer?.index) return;
    if (this.isEnabled) this.state = "restarted";
    if (this.openRevert) this.openRevert.device = device;
  }

  /** Records a clock jump, after which any data with a TTL may have expired. */
  noteClockStep(): void {
    this.firstWallMs = Number.NEGATIVE_INFINITY;
  }

  recordIntermediateView(view: unknown, fresh: readonly string[]): void {
    this.intermediate = { view, fresh };
  }

  judgeView(device: Device): void {
    if (!this.openRevert) this.lookForRevert(device);
    if (this.openRevert?.device !== device || !this.isRestored(this.openRevert)) return;
    this.firstTemporaryRevert ??= this.openRevert;
    this.openRevert = undefined;
    this.replaced = undefined;
    this.expected = device.view;
  }

  /**
   * Whether the writer shows its writes again. The server may have added fields meanwhile, so it is enough that the
   * lost values are back.
   */
  private isRestored({ device: { view }, expected, actual }: Revert): boolean {
    const [now, wanted, reverted] = [view, expected, actual].map((each) => listGeneratedStrings(each).sort());
    return same(view, expected) || (same(now, wanted) && !same(now, reverted));
  }

  private lookForRevert(device: Device): void {
    if (!this.isEnabled || device.index !== this.writer?.index || device.isBusy) return;
    if (this.mayHaveExpired(device)) this.disable();
    else this.judgeOverlap(device);
    if (this.state === "acting" && this.mayShowLater()) this.disable();
    if (!this.isEnabled) return;
    if (this.state === "acting") {
      this.earlier.push(this.last!.viewBefore);
      this.expected = device.view;
    }
    if (same(device.view, this.expected)) this.state = "steady";
    else if (this.state === "steady") this.judgeChange(device);
  }

  checkFinalState(devices: readonly Device[]): void {
    const device = devices[this.writer?.index ?? -1];
    const isJudged = this.isEnabled && device !== undefined && !this.mayHaveExpired(device);
    if (isJudged && !same(device.view, this.expected)) this.judgeChange(device);
    this.failIfStillReverted();
    if (!isJudged || this.world.failure || !this.world.hasChanged) return;
    this.world.coverage.count("synced changes of an only writer");
    if (this.hasLostWrittenValue) this.world.coverage.count("written values that a sync replaced");
  }

  private mayHaveExpired({ process }: Device): boolean {
    const { hasExpiringData } = this.world.adapter.application!.profile ?? {};
    return hasExpiringData === true && process.wallMs() - this.firstWallMs > MIN_DATA_TTL_MS;
  }

  /**
   * Whether the last action's result may legitimately change in a later sync, because the server has yet to apply it,
   * or has rejected it.
   */
  private mayShowLater(): boolean {
    const act = this.last!;
    if (act.outcome === "open") return false;
    if (act.outcome === "rejected") return true;
    if (!hasChangedLocalView(act)) return !this.localActions.has(act.step.name);
    if (!act.isAnswered) this.localActions.add(act.step.name);
    return false;
  }

  /** Fails if a value that an action wrote has disappeared once a concurrent sync or message handler has finished. */
  private judgeOverlap(device: Device): void {
    if (this.intermediate === undefined) return;
    const { view: intermediate, fresh } = this.intermediate;
    this.intermediate = undefined;
    const [before, after] = [listGeneratedStrings(intermediate), listGeneratedStrings(device.view)];
    if (fresh.some((value) => before.includes(value) && !after.includes(value))) this.noteRevert(device, intermediate);
  }

  private judgeChange(device: Device): void {
    const { view } = device;
    const { expected, replaced } = this;
    if (replaced && same(view, replaced.view)) this.noteRevert(device, view, expected, "in between, ");
    else if (this.revertsWrite(view)) this.noteRevert(device, expected);
    else {
      const kept = listGeneratedStrings(view);
      this.hasLostWrittenValue ||= listWrittenValues(expected).some((value) => !kept.includes(value));
      this.replaced ??= { view: expected };
      this.earlier.push(expected);
      this.expected = view;
    }
  }

  /**
   * Whether a sync's change to the view reverted a write. A change that introduces a new value is no revert, because a
   * server may add ids or timestamps. The sequential baseline fails such a change if it depends on a fault.
   */
  private revertsWrite(view: unknown): boolean {
    const { expected, earlier } = this;
    if (earlier.some((old) => same(old, view))) return true;
    const known = new Set(listKeysAndPrimitives([expected, earlier]));
    if (listKeysAndPrimitives(view).some((leaf) => !known.has(leaf))) return false;
    const haveSame = (list: (value: unknown) => unknown[]) =>
      same(list(view).map(show).sort(), list(expected).map(show).sort());
    // The sync is wrong if it removed, restored or duplicated a written value, or if it only reordered the values.
    return !haveSame(listGeneratedStrings) || haveSame(listKeysAndPrimitives);
  }

  private noteRevert(device: Device, expected: unknown, actual = device.view, when = ""): void {
    const revert = { device, expected, actual };
    if (this.world.adapter.application!.definition.environment) this.openRevert ??= revert;
    else this.fail(revert, when);
  }

  private fail({ device: { index, id }, expected, actual }: Revert, when = ""): void {
    this.world.fail(
      "SYNC-CHANGED",
      index,
      `${id} is the only writer, and still shows ${showBeside(expected, actual)}`,
      `${when}${showBeside(actual, expected)}`,
    );
  }
}
