// Records the actions of one schedule, and which earlier actions each replica had seen when it acted.
import type { PastAction } from "../../contracts/replicas.ts";
import { same } from "../values.ts";
import { listGeneratedStrings } from "./copy.ts";
import type { Device } from "./device.ts";
import type { ArgumentPicker } from "./pick.ts";
import type { ActionStep } from "./steps.ts";

/**
 * Schedules with more actions than this are not compared with a sequential run, which is slow because it syncs all
 * replicas after every action.
 */
export const MAX_BASELINE_ACTIONS = 16;

export interface ActionRecord {
  readonly step: ActionStep;
  readonly device: Device;
  readonly choices: ArgumentPicker;
  /** The replica's wall clock when the action began. */
  readonly wallMs: number;
  /** The earlier actions whose changes may not have reached this replica when it ran this action. */
  readonly concurrentActions: readonly ActionRecord[];
  /** True if all replicas had synced just before this action, and the acting replica's view had not changed since. */
  readonly beganFullySynced: boolean;
  /** True if the replica had received any message or response before this action. */
  readonly hadReceived: boolean;
  readonly viewBefore: unknown;
  /** The replica's visible data right after the action finished. Absent until it has been read. */
  after?: { view: unknown };
  /** The first view in which the replica lacked the action's effect again, before any other action began. */
  reverted?: { view: unknown };
  outcome: "open" | "returned" | "rejected";
  /** The action's return value, or the error that it threw. */
  result?: unknown;
  /** True if the replica received a server response while the action was running. */
  isAnswered: boolean;
  /**
   * True if a fault hit the action before it was confirmed. A correct application may then apply it later, or never.
   */
  isIndeterminate: boolean;
  /** True if a full sync showed no effect of the action, but a timer was still pending, as after a debounced write. */
  mayBeDeferred?: boolean;
  /** True if a timer that began during the action was still pending after it. */
  hasStartedTimer?: boolean;
}

export const hasChangedLocalView = ({ after, viewBefore }: ActionRecord): boolean =>
  after !== undefined && !same(after.view, viewBefore);

/**
 * Whether a later view lacks an action's effect: it is as before the action, has a value that the action removed, or
 * lacks one that it wrote.
 */
export function isUndoneIn(view: unknown, { viewBefore, after, choices }: ActionRecord): boolean {
  if (same(view, viewBefore)) return true;
  if (after === undefined || same(view, after.view)) return false;
  const [had, kept, has] = [viewBefore, after.view, view].map(listGeneratedStrings) as [string[], string[], string[]];
  return (
    had.some((value) => !kept.includes(value) && has.includes(value)) ||
    choices.fresh.some((value) => kept.includes(value) && !has.includes(value))
  );
}

export class ActionHistory {
  /**
   * All actions so far, in the order in which they started. An action that was skipped for lack of an item to act on is
   * removed.
   */
  readonly records: ActionRecord[] = [];
  /** The actions that are not yet known to have reached all replicas. */
  private unsynced: ActionRecord[] = [];
  private awaitingView: ActionRecord[] = [];
  private lastFullSync: { view: unknown } | undefined;

  /**
   * True if no two actions have been concurrent so far, and one more action would still be within MAX_BASELINE_ACTIONS.
   */
  get isSequential(): boolean {
    return (
      this.records.length < MAX_BASELINE_ACTIONS &&
      this.records.every(({ concurrentActions }) => concurrentActions.length === 0)
    );
  }

  get fitsBaseline(): boolean {
    return this.records.length > 0 && this.records.length <= MAX_BASELINE_ACTIONS;
  }

  /**
   * Lists the actions whose changes a replica may not have yet. Until all replicas sync, only its own completed,
   * visible changes are certain.
   */
  listUnseenActions(index: number): ActionRecord[] {
    const isSeen = (act: ActionRecord) =>
      act.device.index === index && hasChangedLocalView(act) && !hasUnknownOutcome(act);
    return this.unsynced.filter((act) => !isSeen(act));
  }

  begin(step: ActionStep, device: Device, choices: ArgumentPicker): ActionRecord {
    const { lastFullSync, unsynced, records } = this;
    const { isSequential } = this;
    const act: ActionRecord = {
      step,
      device,
      choices,
      wallMs: device.process.wallMs(),
      concurrentActions: isSequential ? this.listUnseenActions(device.index) : records.slice(0, 2),
      beganFullySynced:
        isSequential && lastFullSync !== undefined && unsynced.length === 0 && same(device.view, lastFullSync.view),
      hadReceived: device.hasReceived,
      viewBefore: device.view,
      outcome: "open",
      isAnswered: false,
      isIndeterminate: false,
    };
    records.push(act);
    unsynced.push(act);
    this.awaitingView.push(act);
    return act;
  }

  forget(act: ActionRecord): void {
    for (const list of [this.records, this.unsynced, this.awaitingView])
      if (list.includes(act)) list.splice(list.indexOf(act), 1);
  }

  noteView(device: Device, isNew: boolean): void {
    const last = this.records.at(-1);
    const mayRevert = isNew && last?.device === device && this.fitsBaseline && hasChangedLocalView(last);
    if (mayRevert && isUndoneIn(device.view, last)) last.reverted ??= { view: device.view };
    if (this.awaitingView.length === 0) return;
    for (const act of this.awaitingView)
      if (act.device === device && act.outcome !== "open") act.after = { view: device.view };
    this.awaitingView = this.awaitingView.filter(({ after }) => after === undefined);
  }

  /**
   * Marks the outcome of each unconfirmed action as unknown, after a message loss or a restart. An action is confirmed
   * if it changed its replica's view, or returned after a server response.
   */
  noteLoss(): void {
    for (const act of this.unsynced)
      act.isIndeterminate ||= !hasChangedLocalView(act) && !(act.outcome === "returned" && act.isAnswered);
  }

  /**
   * Returns the action that has changed the view since the last full sync, if no other action can have done so.
   * @param initialView what a new replica shows after its first sync, if that differs from what it shows before
   */
  findOnlyCause(view: unknown, initialView: unknown): ActionRecord | undefined {
    const [act, other] = this.unsynced;
    if (!act || other) return undefined;
    return same(view, this.lastFullSync ? this.lastFullSync.view : (initialView ?? act.viewBefore)) ? undefined : act;
  }

  /**
   * Records that all replicas have synced. If nothing changed and a timer is pending, the last action may be debounced,
   * so its outcome is marked unknown.
   */
  recordFullSync(view: unknown, mayWaitForTimer: (act: ActionRecord) => boolean): void {
    const [first, last] = [this.unsynced[0], this.unsynced.at(-1)];
    if (last && mayWaitForTimer(last) && same(view, this.lastFullSync ? this.lastFullSync.view : first!.viewBefore))
      last.mayBeDeferred = true;
    this.unsynced = this.unsynced.filter(hasUnknownOutcome);
    this.lastFullSync = { view };
  }

  /** The history in the form that the user's `checkAtRest` receives. */
  listForUser(): PastAction[] {
    return this.records.map(({ step, device, choices, outcome, result }) => ({
      replica: device.id,
      action: step.name,
      picks: [...choices.values],
      acknowledged: outcome === "returned",
      ...(outcome === "rejected" ? { result: undefined, error: result } : { result }),
    }));
  }
}

export const hasUnknownOutcome = ({ outcome, isIndeterminate, mayBeDeferred }: ActionRecord): boolean =>
  isIndeterminate || mayBeDeferred || outcome !== "returned";
