// The actions of one schedule, and what each writer can have known when it acted.
import type { PastAction } from "../../contracts/replicas.ts";
import { same } from "../values.ts";
import type { Device } from "./device.ts";
import type { Choices } from "./pick.ts";
import type { ActionStep } from "./steps.ts";

/** A calm run repeats at most so many actions. Each needs a sync of all replicas, so longer ones would take the time of the search. */
const MOST_CALM_ACTIONS = 16;

export interface Act {
  readonly step: ActionStep;
  readonly device: Device;
  readonly choices: Choices;
  /** The wall clock of its replica when it began. */
  readonly wallMs: number;
  /** The earlier actions that its writer may not have seen. */
  readonly rivals: readonly Act[];
  /** All replicas had synced since the last action, and its writer still showed the view on which they had agreed. */
  readonly beganAtRest: boolean;
  readonly viewBefore: unknown;
  /** The first view of its replica after the call had ended. */
  after?: { view: unknown };
  outcome: "open" | "returned" | "rejected";
  /** What the call returned, or why it was rejected. */
  result?: unknown;
  /** The server answered a request while the call was open. */
  isAnswered: boolean;
  /** A fault met it before it was confirmed. So a correct application may apply it at any later time, or never. */
  isInDoubt: boolean;
}

/** Whether the writer saw the effect of its action as soon as the call had ended. */
export const isShown = ({ after, viewBefore }: Act): boolean => after !== undefined && !same(after.view, viewBefore);

export class History {
  /** In the order in which they began, without those that had nothing to pick from. */
  readonly acts: Act[] = [];
  /** The actions since all replicas last came to rest. */
  private unsynced: Act[] = [];
  private unread: Act[] = [];
  private rest: { view: unknown } | undefined;

  /** Whether a calm run could still judge one more action. Otherwise the bookkeeping for it is left out. */
  get isInTurn(): boolean {
    return this.acts.length < MOST_CALM_ACTIONS && this.acts.every(({ rivals }) => rivals.length === 0);
  }

  get fitsCalmRun(): boolean {
    return this.acts.length > 0 && this.acts.length <= MOST_CALM_ACTIONS;
  }

  /** The actions that a writer at this replica may not have seen. Without a sync to rest, it has seen only its own that its view showed. */
  listRivals(index: number): Act[] {
    const isSeen = (act: Act) => act.device.index === index && isShown(act) && !isUncertain(act);
    return this.unsynced.filter((act) => !isSeen(act));
  }

  begin(step: ActionStep, device: Device, choices: Choices): Act {
    const { rest, unsynced, acts } = this;
    const { isInTurn } = this;
    const act: Act = {
      step,
      device,
      choices,
      wallMs: device.process.wallMs(),
      rivals: isInTurn ? this.listRivals(device.index) : acts.slice(0, 2),
      beganAtRest: isInTurn && rest !== undefined && unsynced.length === 0 && same(device.view, rest.view),
      viewBefore: device.view,
      outcome: "open",
      isAnswered: false,
      isInDoubt: false,
    };
    acts.push(act);
    unsynced.push(act);
    this.unread.push(act);
    return act;
  }

  forget(act: Act): void {
    for (const list of [this.acts, this.unsynced, this.unread])
      if (list.includes(act)) list.splice(list.indexOf(act), 1);
  }

  noteView(device: Device): void {
    if (this.unread.length === 0) return;
    for (const act of this.unread)
      if (act.device === device && act.outcome !== "open") act.after = { view: device.view };
    this.unread = this.unread.filter(({ after }) => after === undefined);
  }

  /** A message was lost, or a process restarted. That may have taken an action which neither its writer's view nor the server had confirmed. */
  noteLoss(): void {
    for (const act of this.unsynced) act.isInDoubt ||= !isShown(act) && !(act.outcome === "returned" && act.isAnswered);
  }

  /** @param hasTimers a timer is pending. If the view is as before, the actions may still wait for it */
  noteRest(view: unknown, hasTimers: boolean): void {
    const [first, last] = [this.unsynced[0], this.unsynced.at(-1)];
    if (last && hasTimers && same(view, this.rest ? this.rest.view : first!.viewBefore)) last.isInDoubt = true;
    this.unsynced = this.unsynced.filter(isUncertain);
    this.rest = { view };
  }

  /** The argument of `checkAtRest`. */
  listForUser(): PastAction[] {
    return this.acts.map(({ step, device, choices, outcome, result }) => ({
      replica: device.id,
      action: step.name,
      picks: [...choices.values],
      acknowledged: outcome === "returned",
      ...(outcome === "rejected" ? { result: undefined, error: result } : { result }),
    }));
  }
}

export const isUncertain = ({ outcome, isInDoubt }: Act): boolean => isInDoubt || outcome !== "returned";
