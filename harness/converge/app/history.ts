// Records the actions of one schedule, and which earlier actions each replica had seen when it acted.
import type { PastAction } from "../../contracts/replicas.ts";
import { same } from "../values.ts";
import type { Device } from "./device.ts";
import type { Choices } from "./pick.ts";
import type { ActionStep } from "./steps.ts";

/** Schedules with more actions get no sequential baseline, which costs one full sync for each action. */
const MAX_BASELINE_ACTIONS = 16;

export interface ActionRecord {
  readonly step: ActionStep;
  readonly device: Device;
  readonly choices: Choices;
  /** The replica's wall clock when the action began. */
  readonly wallMs: number;
  /** Earlier actions that the acting replica may not have seen. */
  readonly concurrentActions: readonly ActionRecord[];
  /** True if a full sync preceded this action, and the acting replica still showed the view from that sync. */
  readonly beganFullySynced: boolean;
  readonly viewBefore: unknown;
  /** The replica's first view after the action finished. */
  after?: { view: unknown };
  outcome: "open" | "returned" | "rejected";
  /** What the call returned, or why it was rejected. */
  result?: unknown;
  /** True if the replica received a server response while the action was running. */
  isAnswered: boolean;
  /** True if a fault hit the action before it was confirmed. A correct application may then apply it later, or never. */
  isIndeterminate: boolean;
}

/** Whether an action had changed its own replica's view by the time it returned. */
export const isVisibleToWriter = ({ after, viewBefore }: ActionRecord): boolean =>
  after !== undefined && !same(after.view, viewBefore);

export class History {
  /** The actions in starting order, except those that were skipped because `pick` got an empty list. */
  readonly records: ActionRecord[] = [];
  /** The actions that are not yet known to have reached all replicas. */
  private unsynced: ActionRecord[] = [];
  private awaitingView: ActionRecord[] = [];
  private lastFullSync: { view: unknown } | undefined;

  /** True while no actions were concurrent, and the history is short enough for a sequential baseline with one more action. */
  get isSequential(): boolean {
    return (
      this.records.length < MAX_BASELINE_ACTIONS &&
      this.records.every(({ concurrentActions }) => concurrentActions.length === 0)
    );
  }

  get fitsBaseline(): boolean {
    return this.records.length > 0 && this.records.length <= MAX_BASELINE_ACTIONS;
  }

  /** Lists the actions that a replica may not have seen. Between full syncs, it is only known to have seen its own visible actions. */
  listUnseenActions(index: number): ActionRecord[] {
    const isSeen = (act: ActionRecord) =>
      act.device.index === index && isVisibleToWriter(act) && !hasUnknownOutcome(act);
    return this.unsynced.filter((act) => !isSeen(act));
  }

  begin(step: ActionStep, device: Device, choices: Choices): ActionRecord {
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

  noteView(device: Device): void {
    if (this.awaitingView.length === 0) return;
    for (const act of this.awaitingView)
      if (act.device === device && act.outcome !== "open") act.after = { view: device.view };
    this.awaitingView = this.awaitingView.filter(({ after }) => after === undefined);
  }

  /** After a message loss or a restart, marks as indeterminate every action that neither its replica's view nor the server had confirmed. */
  noteLoss(): void {
    for (const act of this.unsynced)
      act.isIndeterminate ||= !isVisibleToWriter(act) && !(act.outcome === "returned" && act.isAnswered);
  }

  /** Records a full sync. If the view is unchanged and a timer is pending, the last action may still be waiting for that timer. */
  recordFullSync(view: unknown, hasTimers: boolean): void {
    const [first, last] = [this.unsynced[0], this.unsynced.at(-1)];
    if (last && hasTimers && same(view, this.lastFullSync ? this.lastFullSync.view : first!.viewBefore))
      last.isIndeterminate = true;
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

export const hasUnknownOutcome = ({ outcome, isIndeterminate }: ActionRecord): boolean =>
  isIndeterminate || outcome !== "returned";
