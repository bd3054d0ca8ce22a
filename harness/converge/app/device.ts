// One replica or server of an application, and the calls into its code.
import { setTimeout as sleep } from "node:timers/promises";
import type { VirtualEvent } from "../../simulation/time/virtual-time.ts";
import { isPromise } from "../task.ts";
import type { Request } from "./network.ts";
import { MICROTASK_TURNS } from "./steps.ts";
import type { ReplicaProcess } from "./time.ts";

/** A call into the application's code. It may remain pending while later steps run. */
export interface Call {
  /** The name of the called function: a `defineReplicas` option, an action, or a server method. */
  name: string;
  /** The kind of call. `member` covers calls such as `view` and `save`, whose result Holdfast awaits before it continues. */
  role: "action" | "receive" | "sync" | "member";
  run(): unknown;
  onResult?(value: unknown): void;
  onError?(error: unknown): void;
  /** Returns true for an error that should not fail the schedule. */
  isExpectedError?(error: unknown): boolean;
}

export interface DeviceHost {
  /** Reports an exception. `call` is undefined if it came from a timer, a listener or an unhandled rejection. */
  noteError(device: Device, error: unknown, call: Call | undefined, hasLostRequest: boolean): void;
  /** True once an action, a sync or a message handler has returned a promise. */
  isAsync: boolean;
}

export class Device {
  readonly index: number;
  readonly id: string;
  readonly process: ReplicaProcess;
  /** Starts at 1, and increases with each restart of the replica. */
  readonly incarnation: number;
  app: unknown;
  /** Whether the replica is running: its `create` has finished, and its `close` has not been called. */
  isUp = false;
  /** A copy of the latest result of the replica's `view()`. */
  view: unknown;
  hasView = false;
  readonly calls: Call[] = [];
  readonly requests: Request[] = [];
  /** The number of this replica's requests that failed because the request or the response was lost. */
  lostRequests = 0;
  answeredRequests = 0;
  private readonly host: DeviceHost;

  constructor(index: number, incarnation: number, process: ReplicaProcess, host: DeviceHost) {
    this.index = index;
    this.incarnation = incarnation;
    this.id = process.name;
    this.process = process;
    this.host = host;
    process.onCrash = (error) => host.noteError(this, error, undefined, false);
  }

  hasPendingCall(role: Call["role"]): boolean {
    return this.calls.some((call) => call.role === role);
  }

  /** True while an action or a message handler is still running on this device. */
  get isBusy(): boolean {
    return this.calls.length > 0 && (this.hasPendingCall("action") || this.hasPendingCall("receive"));
  }

  /** Schedules a call to run when virtual time next advances. An optional second call starts after a delay of `turns` (microtasks at first; see MICROTASK_TURNS). */
  start(call: Call, second?: Call, turns = 0): void {
    const { process } = this;
    this.calls.push(call);
    if (second) this.calls.push(second);
    const begin = () => {
      this.invoke(call);
      if (second) void this.invokeLater(second, turns);
    };
    process.time.at(process.time.nowNs, begin, process);
  }

  /** Returns this device's earliest pending timer. */
  findNextTimer(): VirtualEvent | undefined {
    const own = this.process.time.listTimers().filter(({ process }) => process === this.process);
    return own.sort((one, other) => one.atNs - other.atNs)[0];
  }

  /** Starts a call shortly after the given timer fires. The call is prepared lazily, because the application may clear the timer. */
  startAfter(timer: VirtualEvent, prepare: () => Call | undefined, turns: number): void {
    const { run } = timer;
    timer.run = () => {
      run!();
      const call = prepare();
      if (call === undefined) return;
      this.calls.push(call);
      void this.invokeLater(call, turns);
    };
  }

  /** Waits in real time while virtual time is frozen, so that work such as loading a module can finish. */
  async waitInRealTime(ms: number): Promise<void> {
    const { time } = this.process;
    const passed = sleep(ms);
    time.at(time.nowNs, () => void passed.then(time.standStill()), this.process);
    await time.advanceTo(time.nowNs);
  }

  private async invokeLater(call: Call, turns: number): Promise<void> {
    const { time } = this.process;
    if (turns > MICROTASK_TURNS)
      await new Promise<void>((resolve) => time.at(time.nowNs + (turns - MICROTASK_TURNS - 1) * 1e6, resolve));
    else for (let turn = 0; turn < turns; turn++) await undefined;
    this.invoke(call);
  }

  private invoke(call: Call): void {
    const lostBefore = this.lostRequests;
    const end = (value: unknown) => {
      call.onResult?.(value);
      this.calls.splice(this.calls.indexOf(call), 1);
    };
    const fail = (error: unknown) => {
      this.calls.splice(this.calls.indexOf(call), 1);
      call.onError?.(error);
      if (!call.isExpectedError?.(error)) this.host.noteError(this, error, call, this.lostRequests > lostBefore);
    };
    try {
      const result = call.run();
      if (isPromise(result)) {
        this.host.isAsync ||= call.role !== "member";
        Promise.resolve(result).then(end).catch(fail);
      } else end(result);
    } catch (error) {
      fail(error);
    }
  }
}
