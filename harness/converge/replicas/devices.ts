// Starts and stops an application's replicas during one schedule, and routes the messages between them.
import { randomBytes } from "node:crypto";
import { STATUS_CODES } from "node:http";
import type { AppContext } from "../../contracts/replicas.ts";
import { HarnessError, messageOf } from "../../core/errors.ts";
import { show } from "../values.ts";
import { SITUATION } from "../world/coverage.ts";
import { failByException, locateError } from "../world/exception.ts";
import { HEARTBEAT } from "../world/heartbeat.ts";
import { placeInFlight } from "../world/messages.ts";
import { listRegionIds } from "../world/region.ts";
import type { World } from "../world/world.ts";
import type { Application } from "./application.ts";
import { copyMessage } from "./copy.ts";
import { definitionError } from "./definition.ts";
import { type ApplicationCall, Device, type DeviceObserver } from "./device.ts";
import { Latency } from "./latency.ts";
import { type ApiRequest, type MessagePayload, Network } from "./network.ts";
import { type Frame, GATEWAY_ERROR, HANG_UP, type HttpResponse, isNetworkError, NetworkError } from "./runtime.ts";
import type { StepLog } from "./step-log.ts";
import { ReplicaProcess, ReplicaVirtualTime } from "./time.ts";
import { WebTraffic } from "./web-traffic.ts";

/**
 * Thrown to abort the current schedule. The error has no details, because the failure is already stored in
 * `World.failure`.
 */
export const ABORT_SCHEDULE_ERROR = new Error("The schedule has failed");

/**
 * Timers shorter than this, such as a fake storage delay, fire before the test moves on to its next step. Longer timers
 * stay pending.
 */
export const SHORT_TIMER_NS = 20e6;
/**
 * A drift guard must accept every clock skew up to `maxClockSkewMs`, less this margin. Actions take no time here, so a
 * clock that adds 1 ms for each write can run a little ahead of its wall clock.
 */
export const SKEW_MARGIN_MS = 100;
/**
 * The longest simulated storage delay. An async `view()` that is still pending after it is assumed to be waiting for a
 * sync.
 */
const MAX_STORAGE_DELAY_NS = 1e9;
/** A call counts as hung if it is still pending after this many timers and message deliveries. */
const MAX_EVENTS_BEFORE_HANG = 10_000;
/**
 * Before the search, a call that is stuck in virtual time gets this much real time to finish, because it may be loading
 * a module.
 */
const REAL_IO_TIMEOUT_MS = 3_000;
const REAL_IO_POLL_MS = 10;

const FAILURE_CODE_BY_CHECK: ReadonlyMap<string, string> = new Map([
  ["check", "VIEW-CHECK"],
  ["checkAtRest", "REST-CHECK"],
]);

const RANDOM_THREAD_ID = randomBytes(4).toString("hex");
let scheduleCount = 0;

/**
 * Returns a replica's id. Index 0 is "server" if there is one, and the replica that joins at the end of a test is
 * "new".
 */
export const getReplicaId = (index: number, { adapter, hasServer }: Pick<World, "adapter" | "hasServer">): string =>
  hasServer && index === 0 ? "server" : (listRegionIds(adapter)[index] ?? "new");

/** TypeError and similar errors indicate a bug, so they fail a schedule even if an injected fault triggered them. */
export const isProgrammingError = (error: unknown): boolean =>
  /^(Type|Reference|Syntax|Assertion)Error$/.test(Object(error).name) && !isNetworkError(error);

/** The `defineReplicas` options that start a replica or server from saved state. */
export type LoadFunctionName = "load" | "loadServer" | "restoreServer";

/**
 * An application call that threw while the replicas' clocks were skewed. drift-guard.ts later decides whether it was a
 * deliberate rejection or a crash.
 */
export interface Refusal {
  /** The index of the replica, and its wall clock when the call threw. */
  index: number;
  wallMs: number;
  call: ApplicationCall;
  error: unknown;
}

export class DeviceCluster implements DeviceObserver {
  readonly world: World;
  readonly application: Application;
  readonly stepLog: StepLog | undefined;
  readonly time = new ReplicaVirtualTime();
  readonly network: Network;
  readonly web: WebTraffic;
  /**
   * Simulates network latency on the wall clocks. Undefined if the definition has no `environment`, in which case
   * messages take no time.
   */
  readonly latency: Latency | undefined;
  readonly all: Device[] = [];
  /**
   * All broadcast messages and their senders. They are replayed to a late-joining replica that has no `sync` to catch
   * up with.
   */
  readonly broadcasts: [from: number, letter: MessagePayload][] = [];
  hasAddressedMessages = false;
  isAsync = false;
  /** How many times the application has rejected a message or action because a replica's clock was too far off. */
  driftRefusals = 0;
  /**
   * The calls that threw under clock skew, and that the final exchange will not retry. drift-guard.ts retries them with
   * correct clocks.
   */
  readonly refusals: Refusal[] = [];
  /** The first unexpected exception from the application, and the call that threw it. */
  thrown: { error: unknown; call: ApplicationCall | undefined } | undefined;
  /** The name of a call that needed real time to finish, which means that it depends on real I/O. */
  waitedInRealTime: string | undefined;
  /** The latest exception that a device has caught and logged, or that the server's HTTP handler has thrown. */
  caughtError: unknown;
  /** Called when a device gives up a request or loses a socket, which leaves the outcome of its actions unknown. */
  onConnectionFault: (() => void) | undefined;
  private readonly incarnations: number[] = [];
  private readonly number = ++scheduleCount;
  private isClosing = false;

  constructor(world: World, stepLog: StepLog | undefined, role: "judged" | "baseline") {
    this.world = world;
    this.application = world.adapter.application!;
    this.stepLog = stepLog;
    this.network = new Network(world);
    // Disable the HTTP cache in fault-free reference runs. They define the correct result, and their frozen clocks
    // would never expire a stale response.
    this.web = new WebTraffic(this, role === "judged" && world.options.hasHttpCache !== false);
    this.latency = this.application.definition.environment && new Latency(world);
  }

  get replicas(): readonly Device[] {
    return this.world.hasServer ? this.all.slice(1) : this.all;
  }

  get onlineReplicas(): readonly Device[] {
    return this.time.suspended.size > 0 ? this.replicas.filter(({ isOnline }) => isOnline) : this.replicas;
  }

  /** Returns the oldest message in flight that does not have to wait for an offline replica. */
  findDeliverable(): number | undefined {
    const { mail } = this.world;
    if (this.time.suspended.size === 0) return mail.inFlightCount > 0 ? mail.inFlight[0] : undefined;
    const isOnline = (message: number) => this.all[mail.from[message]!]!.isOnline && this.receiverOf(message).isOnline;
    return this.network.listInFlight().find((message) => isOnline(message) && this.network.canArrive(message));
  }

  /** Returns the oldest message in flight from or to a replica. */
  findMessageOf({ index }: Device): number | undefined {
    const { from, to } = this.world.mail;
    return this.network.listInFlight().find((message) => from[message] === index || to[message] === index);
  }

  async boot(index: number, from?: { saved: unknown; member: LoadFunctionName }): Promise<Device> {
    const { world, incarnations } = this;
    const { definition, transfer, path, environment } = this.application;
    incarnations[index] = (incarnations[index] ?? 0) + 1;
    const seed = world.randomSeed + 2 ** 16 * index + 2 ** 20 * incarnations[index];
    const process = new ReplicaProcess(getReplicaId(index, world), this.time, this.findClock(index), seed);
    const device = new Device(index, incarnations[index], process, this);
    const maker = world.hasServer && index === 0 ? "server" : "create";
    // A restored server must not keep the files that it wrote after its backup.
    const previous = from?.member === "restoreServer" ? undefined : this.all[index]?.process.runtime;
    process.runtime = environment?.createRuntime(
      maker === "server" ? "server" : "client",
      this.web.createUplink(device),
      previous,
    );
    this.all[index] = device;
    const context = this.makeContext(device);
    const member = from?.member ?? maker;
    device.app = await this.callAndWait(device, member, () =>
      from ? definition[from.member]!(from.saved, context) : definition[maker]!(context),
    );
    if (Object(device.app) !== device.app)
      throw definitionError(path, member, `${member}() must return an object, but it returned ${show(device.app)}.`);
    device.isUp = true;
    if (transfer?.prepare && !this.application.profile)
      await this.callAndWait(device, transfer.member, () => transfer.prepare!(device.app));
    if (definition.environment) await this.openSockets(device);
    return device;
  }

  /**
   * Completes the WebSocket handshakes that a device began at startup, because a real user would not act before they
   * finish.
   */
  private async openSockets({ index }: Device): Promise<void> {
    const { network, time } = this;
    for (const type of ["open", "accept"]) {
      for (const message of network.listInFlight()) {
        const { connection, body } = network.open(message);
        if (connection?.client !== index || (body as Frame).type !== type) continue;
        this.receiverOf(message).start(this.prepareArrival(message));
        await time.advanceTo(time.nowNs);
      }
    }
  }

  /** Fires `online` or `offline` on each device whose link to the server has changed. */
  announceLinks(): void {
    if (!this.application.definition.environment || !this.world.hasServer) return;
    for (const device of this.onlineReplicas)
      this.setConnected(device, this.world.links.cutCount === 0 || this.world.reaches(device.index, 0));
  }

  setConnected(device: Device, isConnected: boolean): void {
    if (device.isConnected === isConnected || !this.application.definition.environment) return;
    const { process } = device;
    device.isConnected = isConnected;
    device.hadConnectionFault = true;
    this.time.at(this.time.nowNs, () => process.runtime!.setOnline(isConnected), process);
  }

  noteConnectionFault(device: Device): void {
    device.lostRequests++;
    device.hadConnectionFault = true;
    this.onConnectionFault?.();
  }

  /**
   * Records an exception that the application caught. If it shows that the simulated device lacks a global or a module,
   * the run ends with a usage error, because the application is not at fault.
   */
  noteCaughtError(error: unknown): void {
    const { environment, path } = this.application;
    const advice = environment?.adviseOn(error);
    this.caughtError = error;
    if (advice) this.time.fail(definitionError(path, "environment", advice, locateError(error)));
    else if (this.application.definition.environment && error instanceof HarnessError) this.time.fail(error);
  }

  /** Stops a replica. Any later messages and exceptions from it are ignored. */
  async shutDown(device: Device): Promise<void> {
    const { definition } = this.application;
    const { app, isUp, process } = device;
    device.isUp = false;
    this.isClosing = true;
    const isServer = this.world.hasServer && device.index === 0;
    const isNodeServer = process.runtime?.isDevice && "listen" in Object(app);
    if (isUp && (isServer ? typeof Object(app).close === "function" && !isNodeServer : definition.close)) {
      const call: ApplicationCall = {
        name: "close",
        role: "member",
        run: () => (isServer ? Object(app).close() : definition.close!(app)),
      };
      device.start(call);
      await this.complete(device, call);
    }
    // Fire the replica's remaining short timers before it stops. A library may share one task queue between all
    // replicas, and that queue would block forever on a timer that never fires.
    if (this.time.hadTimers) await this.settle();
    for (const request of device.requests) request.settle = undefined;
    process.end();
    this.isClosing = false;
  }

  async callAndWait(device: Device, name: string, run: () => unknown): Promise<unknown> {
    let result: unknown;
    const onResult = (value: unknown) => {
      result = value;
    };
    const call: ApplicationCall = { name, role: "member", run, onResult };
    device.start(call);
    await this.time.advanceTo(this.time.nowNs);
    if (device.calls.includes(call) && !(await this.complete(device, call))) this.failByHang(device, call);
    if (this.world.failure) throw ABORT_SCHEDULE_ERROR;
    return result;
  }

  /**
   * Like `callAndWait`, but gives priority to the call's own timers and requests, so that a sync in progress stays
   * unfinished and faults can still hit it. Returns undefined, and leaves the call pending, if it is blocked by that
   * sync.
   */
  async callBesideSync(device: Device, name: string, run: () => unknown): Promise<{ result: unknown } | undefined> {
    const { time, world, network } = this;
    let outcome: { result: unknown } | undefined;
    const onResult = (result: unknown) => {
      outcome = { result };
    };
    const call: ApplicationCall = { name, role: "member", run, onResult };
    const [firstMessage, lastTimer] = [world.mail.count, time.listTimers().at(-1)?.order ?? 0];
    const endNs = time.nowNs + MAX_STORAGE_DELAY_NS;
    const isNewRequest = (message: number) => {
      const { request } = network.open(message);
      return request !== undefined && request.message! >= firstMessage && device.requests.includes(request);
    };
    device.start(call);
    await time.advanceTo(time.nowNs);
    for (let left = MAX_EVENTS_BEFORE_HANG; left > 0 && device.calls.includes(call); left--) {
      const ownTimers = time
        .listTimers()
        .filter(({ process, order }) => process === device.process && order > lastTimer);
      const timerNs = Math.min(...ownTimers.map(({ atNs }) => atNs));
      const message = timerNs <= time.nowNs + SHORT_TIMER_NS ? undefined : network.listInFlight().find(isNewRequest);
      if (message === undefined && timerNs > endNs) break;
      if (message !== undefined) this.receiverOf(message).start(this.prepareArrival(message));
      await time.advanceTo(message === undefined ? timerNs : time.nowNs);
    }
    const waitsForSync =
      device.hasPendingCall("sync") &&
      network.listInFlight().some((message) => device.requests.includes(network.open(message).request!));
    if (device.calls.includes(call) && !waitsForSync && !(await this.complete(device, call)))
      this.failByHang(device, call);
    if (world.failure) throw ABORT_SCHEDULE_ERROR;
    return outcome;
  }

  /**
   * Delivers the device's requests and responses, and fires timers, until the call finishes. Returns false if the call
   * hangs.
   */
  async complete(device: Device, call: ApplicationCall): Promise<boolean> {
    const { time, network, world } = this;
    const isOpen = () => device.calls.includes(call);
    const isOwn = (message: number) => {
      const { request, connection } = network.open(message);
      return connection
        ? connection.client === device.index && call.name !== "close"
        : device.requests.includes(request!);
    };
    await time.advanceTo(time.nowNs);
    for (let waits = 0; waits < MAX_EVENTS_BEFORE_HANG && isOpen(); waits++) {
      world.heartbeat[HEARTBEAT.progress]!++;
      const message = network.listInFlight().find(isOwn);
      if (call.name === "close" && device.requests.length > 0) this.failRequest(device, device.requests[0]!);
      else if (message !== undefined) this.receiverOf(message).start(this.prepareArrival(message));
      else if (time.listTimers().length > 0) await time.advanceTo(time.nextTimerNs());
      else break;
      await time.advanceTo(time.nowNs);
    }
    for (let ms = 0; ms < REAL_IO_TIMEOUT_MS && isOpen() && !this.application.profile; ms += REAL_IO_POLL_MS) {
      await device.waitInRealTime(REAL_IO_POLL_MS);
      await this.settle();
      if (!isOpen()) this.waitedInRealTime = call.name;
    }
    return !isOpen();
  }

  failByHang({ index }: Device, { name }: ApplicationCall): never {
    this.world.fail("CRASH", index, "it ends", `${name}() never ends`, `${name}() never ends`);
    throw ABORT_SCHEDULE_ERROR;
  }

  /** Runs the application calls that have been scheduled, and fires the timers that are due within SHORT_TIMER_NS. */
  async settle(): Promise<void> {
    const { time } = this;
    const endNs = time.nowNs + SHORT_TIMER_NS;
    this.world.heartbeat[HEARTBEAT.progress]!++;
    for (let atNs = time.nowNs; atNs <= endNs; atNs = time.nextTimerNs()) await time.advanceTo(atNs);
  }

  noteError(device: Device, error: unknown, call: ApplicationCall | undefined, hasLostRequest: boolean): void {
    if (this.isClosing && !device.isUp && call?.name !== "close") return;
    this.noteCaughtError(error);
    if (this.isReactionToFault(device, error, call)) {
      if (call && !isNetworkError(error))
        this.stepLog?.addStep("send", device.index, `${device.id}: ${call.name}() throws`, {
          refused: messageOf(error),
        });
      return;
    }
    // Ignore an injected NetworkError that an application call rethrows to its caller. Outside a call, it is an
    // unhandled rejection that would crash Node.
    if (call && error instanceof NetworkError) return;
    // After a lost request, the application may throw its own error type instead of the NetworkError.
    if (call && hasLostRequest && call.role !== "member" && !isProgrammingError(error)) return;
    if (!this.mayBeDriftGuard(error, call)) this.failByError(device.index, error, call);
    else this.noteRefusal(device, error, call);
  }

  /**
   * Whether an exception may be a client's legitimate reaction to a network fault. Uncaught exceptions qualify only in
   * a browser, because they would crash Node.
   */
  private isReactionToFault(device: Device, error: unknown, call: ApplicationCall | undefined): boolean {
    const { environment } = this.application.definition;
    if (!environment || device.index === 0 || (isProgrammingError(error) && !device.hadGatewayError)) return false;
    // Without a fault, only `sync()` may throw, and only while a request is pending: the application may refuse to run
    // two syncs concurrently.
    if (!device.hadConnectionFault) return call?.role === "sync" && device.requests.length > 0;
    return call?.role === "action" || call?.role === "sync" || (environment === "browser" && call?.role !== "member");
  }

  failByError(index: number, error: unknown, call: ApplicationCall | undefined): void {
    this.thrown ??= { error, call };
    failByException(
      this.world,
      index,
      error,
      call ? `${call.name}() ` : "a timer, a listener or a call that nobody awaits ",
      call?.role === "member" ? FAILURE_CODE_BY_CHECK.get(call.name) : undefined,
    );
  }

  post(from: number, to: number, payload: MessagePayload): void {
    const message = this.network.post(from, to, payload, this.time.stepId);
    this.stepLog?.noteSent(message, from, to);
  }

  receiverOf(message: number): Device {
    return this.all[this.world.mail.to[message]!]!;
  }

  /** Removes a message from the network, and returns the call that delivers it to its receiver. */
  prepareArrival(message: number): ApplicationCall {
    const { world, network } = this;
    const { definition, transfer } = this.application;
    const [sender, device] = [this.all[world.mail.from[message]!]!, this.receiverOf(message)];
    const payload = network.open(message);
    const { kind, body, request, connection } = payload;
    const place = placeInFlight(world, message);
    const how = place >= 0 ? "" : world.mail.arrivals[message]! > 0 ? " again" : " late";
    const logged = this.stepLog?.addStep(
      place < 0 ? "again" : "deliver",
      device.index,
      network.describeStep(message, sender.id, device.id, how),
      {
        received: { number: message, from: sender.index, to: device.index },
        content: network.describe(message),
      },
    );
    if (logged && kind === "answer" && request!.http && (body as HttpResponse).status >= 400)
      logged.refused = STATUS_CODES[(body as HttpResponse).status] ?? "error";
    this.stepLog?.noteMessage(network, message, place >= 0 ? request : undefined);
    if (place >= 0) world.mail.takeOut(place);
    network.noteArrival(message);
    this.latency?.beforeArrival(message);
    device.hasReceived = true;
    if (connection) return this.web.prepareFrame(device, connection, body as Frame);
    if (kind === "request") return this.prepareRequest(sender, request!, body as unknown[]);
    if (request) return { name: "api", role: "receive", run: () => request.settle?.(kind === "error", body) };
    const receive = (app: unknown) =>
      kind === "state" ? transfer!.merge(app, body) : definition.receive!(app, copyMessage(body), sender.id);
    const isRetried = definition.network?.retriesRejected;
    const call: ApplicationCall = {
      name: kind === "state" ? "merge" : "receive",
      role: "receive",
      run: () => receive(device.app),
      repeat: isRetried ? undefined : receive,
      isExpectedError: (error) => {
        if (!this.mayBeDriftGuard(error, call)) return false;
        this.noteRefusal(device, error, call);
        if (logged) logged.refused = String(error);
        if (isRetried && place >= 0) world.mail.putBack(message);
        return true;
      },
    };
    return call;
  }

  failRequest(device: Device, request: ApiRequest, isGatewayError = false): void {
    device.hadGatewayError ||= isGatewayError;
    device.lostRequests++;
    device.hadConnectionFault = true;
    device.start({
      name: "api",
      role: "receive",
      run: () =>
        isGatewayError
          ? request.settle?.(false, GATEWAY_ERROR)
          : request.settle?.(true, new NetworkError("the connection was lost")),
    });
  }

  /**
   * Whether an error could be a deliberate rejection of clock drift. An uncaught error in background work qualifies
   * only in a browser, because in Node it would crash the process.
   */
  private mayBeDriftGuard(error: unknown, call: ApplicationCall | undefined): boolean {
    const { regions, latestMs } = this.world;
    const { maxClockSkewMs = 0 } = this.application.definition;
    const skewMs = latestMs - Math.min(...regions.map(({ clock }) => clock.ms));
    const mustBeAccepted = skewMs <= Math.max(0, maxClockSkewMs - SKEW_MARGIN_MS);
    if (mustBeAccepted || call?.role === "member" || isProgrammingError(error)) return false;
    return call !== undefined || this.application.definition.environment === "browser";
  }

  /**
   * Records a call that threw under clock skew, to retry it later with correct clocks. Syncs and redelivered messages
   * are not queued, because the final exchange retries them anyway.
   */
  private noteRefusal({ index, process }: Device, error: unknown, call: ApplicationCall | undefined): void {
    const { coverage } = this.world;
    this.driftRefusals++;
    coverage.countSituation(SITUATION.driftRefusal);
    if (this.application.definition.maxClockSkewMs === undefined) coverage.count("exceptions under clock skew");
    if (call?.repeat) this.refusals.push({ index, wallMs: process.wallMs(), call, error });
  }

  /** Returns a function that calls the server's method for a request of `api`. */
  private bindServerMethod(request: ApiRequest, args: unknown[]): () => unknown {
    const name = request.path.join(".");
    const owner = request.path.slice(0, -1).reduce<unknown>((part, key) => Object(part)[key], this.all[0]!.app);
    const method: unknown = name === "" ? owner : Object(owner)[request.path.at(-1)!];
    if (typeof method !== "function")
      throw definitionError(
        this.application.path,
        "server",
        `A client calls api.${name}(), and the server has no such method.`,
      );
    if (args.some((argument) => typeof argument === "function"))
      throw definitionError(
        this.application.path,
        "server",
        `A client passes a function to api.${name}(), but functions cannot be sent over a network. To push data, call \`send\` on the server, and add \`receive\`.`,
      );
    return () => method.apply(owner, copyMessage(args));
  }

  private prepareRequest(client: Device, request: ApiRequest, args: unknown[]): ApplicationCall {
    const { http } = request;
    const run = http ? () => this.all[0]!.process.runtime!.serve(http) : this.bindServerMethod(request, args);
    // The client waits for one response only, so discard the server's response to a duplicate of its request.
    const isCopy = request.hasArrived === true;
    request.hasArrived = true;
    const answer = (kind: "answer" | "error", body: unknown) => {
      if (request.settle && !isCopy) this.post(0, client.index, { kind, body, request });
    };
    return {
      name: http ? "fetch" : request.path.join("."),
      role: "receive",
      run,
      onResult: (result) =>
        http
          ? this.web.respond(client, isCopy ? undefined : request, result as HttpResponse)
          : answer("answer", copyMessage(result)),
      isExpectedError: (error) => {
        this.noteCaughtError(error);
        request.wasRejected = true;
        // Send the exception to the client as an error response, because throwing is how a server rejects a request.
        if (http)
          answer("answer", {
            status: 500,
            headers: [],
            body: Buffer.from(JSON.stringify({ error: messageOf(error) })),
          } satisfies HttpResponse);
        else answer("error", error);
        return !isProgrammingError(error);
      },
    };
  }

  findClock(index: number): { ms: number } {
    const { regions } = this.world;
    return (regions[index] ?? regions[0]!).clock;
  }

  private makeContext(device: Device): AppContext {
    return {
      id: device.id,
      regions: this.world.regions.map(({ index }) => getReplicaId(index, this.world)),
      storageName: `${device.id}-${RANDOM_THREAD_ID}-${this.number}`,
      api: this.world.hasServer ? this.makeApi(device, []) : undefined,
      send: (message, to) => this.send(device, message, to),
    };
  }

  private isCutOff(device: Device): boolean {
    return device.process.state === "ended" || (this.isClosing && !device.isUp);
  }

  private send(device: Device, message: unknown, to: unknown): void {
    const { world } = this;
    if (!this.application.definition.receive)
      throw new TypeError("send() needs a `receive` function to handle the message");
    if (this.isCutOff(device)) return;
    const payload: MessagePayload = { kind: "message", body: copyMessage(message) };
    // When `send` is used as an event listener, its second argument can be anything. Only a string is treated as a
    // receiver.
    const isForAll = typeof to !== "string" || (world.hasServer && device.index > 0);
    const ids = Array.from({ length: Math.max(world.regions.length, this.all.length) }, (_, index) =>
      getReplicaId(index, world),
    );
    if (!isForAll && !ids.includes(to))
      throw new TypeError(`send() got the unknown receiver ${show(to)}; the valid ids are ${ids.join(", ")}`);
    if (this.application.assumesDelivery) world.coverage.count("messages with assumed delivery");
    if (isForAll) this.broadcasts.push([device.index, payload]);
    else this.hasAddressedMessages = true;
    for (const [index, id] of ids.entries()) {
      if (isForAll ? index !== device.index && world.isLinked(device.index, index) : id === to)
        this.post(device.index, index, payload);
    }
  }

  /** Sends a copy of `content` to the server, and returns its response. */
  sendRequest(device: Device, request: ApiRequest, content: unknown): Promise<unknown> {
    if (this.stepLog) request.place = locateError(new Error());
    return new Promise((resolve, reject) => {
      const body = copyMessage(content);
      request.settle = (isError, result) => {
        request.settle = undefined;
        if (!(result instanceof NetworkError) && result !== GATEWAY_ERROR && result !== HANG_UP && !request.isAborted)
          device.answeredRequests++;
        device.requests.splice(device.requests.indexOf(request), 1);
        if (isError || result === GATEWAY_ERROR) request.stream?.atClient.cancel();
        (isError ? reject : resolve)(result);
      };
      request.message = this.world.mail.count;
      device.requests.push(request);
      if (!this.isCutOff(device)) this.post(device.index, 0, { kind: "request", body, request });
    });
  }

  private makeApi(device: Device, path: readonly string[]): unknown {
    const call = (...args: unknown[]) => this.sendRequest(device, { path, settle: undefined }, args);
    // These properties are not remote methods: `await` reads `then`, JSON.stringify reads `toJSON`, and functions need
    // `bind` and `call`.
    const isLocal = (key: string) => key === "then" || key === "toJSON" || (path.length > 0 && key in call);
    return new Proxy(call, {
      get: (_, key) =>
        typeof key === "symbol" || isLocal(key) ? Reflect.get(call, key) : this.makeApi(device, [...path, key]),
    });
  }
}
