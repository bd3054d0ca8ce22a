// The STALE-STATE check: a whole state contains its sender's earlier states, so merging one of those afterwards must
// change nothing. A later sync often repairs the damage, such as a deleted row that returns, so the final views do not
// show it.
import { STALE_STATE, TEMPORARY_REVERT } from "../oracles/registry.ts";
import { same, showBeside } from "../values.ts";
import type { World } from "../world/world.ts";
import type { Device } from "./device.ts";
import type { DeviceCluster } from "./devices.ts";

/** After these faults, a state may lack what an earlier one had. */
const LOSSY_FAULTS = ["restart", "server restart", "restore", "absence", "backlog", "missed backlog"];
/** If clock readings differ by more, a replica may have purged a tombstone, or ignored a state from the future. */
const MAX_CLOCK_SPAN_MS = 10_000;

/** What the check reads of a schedule's execution. */
interface Execution {
  readonly world: World;
  readonly devices: DeviceCluster;
  readonly used: ReadonlySet<string>;
  readonly clockSpanMs: number;
}

export class StaleStateCheck {
  private readonly execution: Execution;
  /** The number of the newest state that has arrived on each link. */
  private readonly newest = new Map<string, number>();
  private firstChange: { device: Device; message: number; newer: number; before: unknown; after: unknown } | undefined;

  constructor(execution: Execution) {
    this.execution = execution;
  }

  /**
   * Call this before a message arrives. For a stale state, it returns a function to call once the state has been
   * merged.
   */
  beginArrival(message: number, device: Device): (() => true) | undefined {
    const { world, devices } = this.execution;
    if (devices.application.transfer?.isOpaque !== false) return undefined;
    const link = `${world.mail.from[message]}>${device.index}`;
    const newer = this.newest.get(link) ?? -1;
    if (message > newer) this.newest.set(link, message);
    if (message > newer || device.isBusy) return undefined;
    const before = device.view;
    return () => {
      if (!same(before, device.view) && this.isMonotonic())
        this.firstChange ??= { device, message, newer, before, after: device.view };
      return true;
    };
  }

  /** Call this last, so that more serious failures take precedence. */
  failIfViewChanged(): void {
    if (!this.firstChange) return;
    const { device, message, newer, before, after } = this.firstChange;
    const expected = `${device.id} has merged m${newer}, and still shows ${showBeside(before, after)}`;
    const actual = `after m${message}${message === newer ? " again" : ""}, ${showBeside(after, before)}`;
    this.execution.world.fail(STALE_STATE, device.index, expected, actual, TEMPORARY_REVERT);
  }

  /** Whether nothing but the merge can have changed the view, and each state so far has contained the earlier ones. */
  private isMonotonic(): boolean {
    const { devices, used, clockSpanMs } = this.execution;
    const { application, time, driftRefusals } = devices;
    const { syncChangesView, network } = application.definition;
    // On a transport without losses, `state` may return only the latest changes.
    if (syncChangesView || network?.survivesLoss === false || application.profile?.hasExpiringData) return false;
    if (time.hadTimers || driftRefusals > 0 || LOSSY_FAULTS.some((fault) => used.has(fault))) return false;
    return !time.hadClockReads || clockSpanMs <= MAX_CLOCK_SPAN_MS;
  }
}
