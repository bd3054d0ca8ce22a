// One replica or server of an application, and the calls into its code.
import { setTimeout as sleep } from "node:timers/promises";
import type { VirtualEvent } from "../../simulation/time/virtual-time.ts";
import { isPromise } from "../task.ts";
import type { ApiRequest } from "./network.ts";
import { MAX_MICROTASK_DELAY } from "./steps.ts";
import type { ReplicaProcess } from "./time.ts";

/** A call into the tested application's code. An async call may still be pending while later test steps run. */
export interface ApplicationCall {
  /** The name of the called function: a `defineReplicas` option, an action, or a server method. */
  name: string;
  /**
   * The kind of call. `member` covers calls such as `view` and `save`, whose result Holdfast awaits before it
   * continues.
   */
  role: "action" | "receive" | "sync" | "member";
  run(): unknown;
  /**
   * Repeats this call on `app`, without recording it, to test whether an exception was caused by clock skew. `app` may
   * have restarted since.
   */
  repeat?: ((app: unknown) => unknown) | undefined;
  onResult?(value: unknown): void;
  onError?(error: unknown): void;
  isExpectedError?(error: unknown): boolean;
}

export interface DeviceObserver {
  /** Reports an exception. `call` is undefined if it came from a timer, a listener or an unhandled rejection. */
  noteError(device: Device, error: unknown, call: ApplicationCall | undefined, hasLostRequest: boolean): void;
  /** True once an action, a sync or a message handler has returned a promise. */
  isAsync: boolean;
}

export class Device {
  readonly index: number;
  readonly id: string;
  readonly process: ReplicaProcess;
  /** How many times this replica has been started: 1 at first, and one more after each restart. */
  readonly incarnation: number;
  app: unknown;
  /** Whether the replica is running: its `create` has finished, and its `close` has not been called. */
  isUp = false;
  /** A copy of the replica's user-visible data, as last returned by the application's `view()` function. */
  view: unknown;
  hasView = false;
  readonly calls: ApplicationCall[] = [];
  readonly requests: ApiRequest[] = [];
  /** The number of this replica's requests that failed because the request or the response was lost. */
  lostRequests = 0;
  answeredRequests = 0;
  hasReceived = false;
  /**
   * True once a device has been offline, or has had a failed request or a closed socket. A correct application may
   * throw from then on.
   */
  hadConnectionFault = false;
  /** True once a device has got a 503 response. Parsing that response may throw any kind of error. */
  hadGatewayError = false;
  /** What a device's `navigator.onLine` shows. */
  isConnected = true;
  private readonly host: DeviceObserver;

  constructor(index: number, incarnation: number, process: ReplicaProcess, host: DeviceObserver) {
    this.index = index;
    this.incarnation = incarnation;
    this.id = process.name;
    this.process = process;
    this.host = host;
    process.onCrash = (error) => host.noteError(this, error, undefined, false);
  }

  get isOnline(): boolean {
    return this.process.state !== "stopped";
  }

  /** True while `sync()` is running, or a request waits for its response. */
  get isSyncing(): boolean {
    return this.requests.length > 0 || this.hasPendingCall("sync");
  }

  hasPendingCall(role: ApplicationCall["role"]): boolean {
    return this.calls.some((call) => call.role === role);
  }

  /** True while an action or a message handler is still running on this device. */
  get isBusy(): boolean {
    return this.calls.length > 0 && (this.hasPendingCall("action") || this.hasPendingCall("receive"));
  }

  /**
   * Schedules a call into the application, to run when virtual time next advances. To test a race condition, `second`
   * starts shortly after `call`.
   * @param turns the delay between the two calls, in microtasks (see MAX_MICROTASK_DELAY for longer delays)
   */
  start(call: ApplicationCall, second?: ApplicationCall, turns = 0): void {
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

  /**
   * Starts an application call shortly after `timer` fires. `prepare` builds the call only at that moment, because the
   * application may clear the timer first.
   */
  startAfter(timer: VirtualEvent, prepare: () => ApplicationCall | undefined, turns: number): void {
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

  private async invokeLater(call: ApplicationCall, turns: number): Promise<void> {
    const { time } = this.process;
    if (turns > MAX_MICROTASK_DELAY)
      await new Promise<void>((resolve) => time.at(time.nowNs + (turns - MAX_MICROTASK_DELAY - 1) * 1e6, resolve));
    else for (let turn = 0; turn < turns; turn++) await undefined;
    this.invoke(call);
  }

  private invoke(call: ApplicationCall): void {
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
