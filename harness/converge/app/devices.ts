// The replicas of an application during one schedule: their lives, and the messages between them.
import { randomBytes } from "node:crypto";
import type { AppContext } from "../../contracts/replicas.ts";
import { show } from "../values.ts";
import { SITUATION } from "../world/coverage.ts";
import { failByException } from "../world/exception.ts";
import { HEARTBEAT } from "../world/heartbeat.ts";
import { placeInFlight } from "../world/messages.ts";
import { listRegionIds } from "../world/region.ts";
import type { World } from "../world/world.ts";
import type { Application } from "./application.ts";
import { copyMessage } from "./copy.ts";
import { describeMistake } from "./definition.ts";
import { type Call, Device, type DeviceHost } from "./device.ts";
import { type Letter, Network, NetworkError, type Request } from "./network.ts";
import type { Story } from "./story.ts";
import { ReplicaProcess, ScheduleTime } from "./time.ts";

/** Ends a schedule whose failure is in `World.failure`. */
export const FAILED = new Error("The schedule has failed");

/** A step includes the timers that are due within this time, such as those of a storage. Later ones fire in later steps. */
const STEP_NS = 20e6;
/** A call whose result Holdfast needs may wait for so many timers and answers. */
const MOST_WAITS = 10_000;
/** In the try-out, it may also wait so long in real time, as for a module that loads on first use. */
const REAL_WAIT_MS = 3_000;
const REAL_SLICE_MS = 10;

const CHECK_ORACLES: ReadonlyMap<string, string> = new Map([
  ["check", "VIEW-CHECK"],
  ["checkAtRest", "REST-CHECK"],
]);

const THREAD_NAME = randomBytes(4).toString("hex");
let schedules = 0;

/** The ids of the replicas. The one after the last region joins late. */
export const nameReplica = (index: number, { adapter, hasServer }: Pick<World, "adapter" | "hasServer">): string =>
  hasServer && index === 0 ? "server" : (listRegionIds(adapter)[index] ?? "new");

/** These errors are never thrown on purpose, so no fault excuses them. */
export const isProgrammingError = (error: unknown): boolean =>
  /^(Type|Reference|Syntax|Assertion)Error$/.test(Object(error).name);

/** The members that start a process from a save. */
export type Loader = "load" | "loadServer" | "restoreServer";

export class Devices implements DeviceHost {
  readonly world: World;
  readonly application: Application;
  readonly story: Story | undefined;
  readonly time = new ScheduleTime();
  readonly network: Network;
  readonly all: Device[] = [];
  /** The messages for all, with their senders. A replica that joins late gets them, unless it can sync. */
  readonly broadcasts: [from: number, letter: Letter][] = [];
  hasAddressedMessages = false;
  isAsync = false;
  /** How often a drift guard has refused a call. */
  driftRefusals = 0;
  /** The first exception. */
  thrown: { error: unknown; call: Call | undefined } | undefined;
  /** A call that ended only when real time had passed. */
  waitedInRealTime: string | undefined;
  private readonly lives: number[] = [];
  private readonly number = ++schedules;
  private isClosing = false;

  constructor(world: World, story: Story | undefined) {
    this.world = world;
    this.application = world.adapter.application!;
    this.story = story;
    this.network = new Network(world);
  }

  /** All but the server. */
  get replicas(): readonly Device[] {
    return this.world.hasServer ? this.all.slice(1) : this.all;
  }

  /** Starts a replica or the server: empty, or from a save with the member that takes it. */
  async boot(index: number, from?: { saved: unknown; member: Loader }): Promise<Device> {
    const { world, lives } = this;
    const { definition, transfer, path } = this.application;
    lives[index] = (lives[index] ?? 0) + 1;
    const seed = world.randomSeed + 2 ** 16 * index + 2 ** 20 * lives[index];
    const process = new ReplicaProcess(nameReplica(index, world), this.time, this.findClock(index), seed);
    const device = new Device(index, lives[index], process, this);
    this.all[index] = device;
    const context = this.makeContext(device);
    const maker = world.hasServer && index === 0 ? "server" : "create";
    const member = from?.member ?? maker;
    device.app = await this.ask(device, member, () =>
      from ? definition[from.member]!(from.saved, context) : definition[maker]!(context),
    );
    if (Object(device.app) !== device.app)
      throw describeMistake(path, member, `${member}() must return an object, and it returned ${show(device.app)}.`);
    device.isUp = true;
    if (transfer?.prepare && !this.application.habits)
      await this.ask(device, transfer.member, () => transfer.prepare!(device.app));
    return device;
  }

  /** Ends the life of a replica. What it sends or throws from now on reaches nobody. */
  async shutDown(device: Device): Promise<void> {
    const { definition } = this.application;
    const { app, isUp, process } = device;
    device.isUp = false;
    this.isClosing = true;
    const isServer = this.world.hasServer && device.index === 0;
    if (isUp && (isServer ? typeof Object(app).close === "function" : definition.close)) {
      const call: Call = {
        name: "close",
        role: "member",
        run: () => (isServer ? Object(app).close() : definition.close!(app)),
      };
      device.start(call);
      await this.complete(device, call);
    }
    // A library may keep a queue in its module, which would wait forever for a timer of this process.
    if (this.time.hadTimers) await this.settle();
    for (const request of device.requests) request.settle = undefined;
    process.end();
    this.isClosing = false;
  }

  /** Calls the application, and waits for the result. */
  async ask(device: Device, name: string, run: () => unknown): Promise<unknown> {
    let result: unknown;
    const onResult = (value: unknown) => {
      result = value;
    };
    const call: Call = { name, role: "member", run, onResult };
    device.start(call);
    await this.time.advanceTo(this.time.nowNs);
    if (device.calls.includes(call) && !(await this.complete(device, call))) this.failByHang(device, call);
    if (this.world.failure) throw FAILED;
    return result;
  }

  /** Answers the requests of a replica, and lets time pass, until its call has ended. False: it never does. */
  async complete(device: Device, call: Call): Promise<boolean> {
    const { time, network, world } = this;
    const isOpen = () => device.calls.includes(call);
    const isOwn = (message: number) => device.requests.includes(network.open(message).request!);
    await time.advanceTo(time.nowNs);
    for (let waits = 0; waits < MOST_WAITS && isOpen(); waits++) {
      world.heartbeat[HEARTBEAT.progress]!++;
      const message = network.listInFlight().find(isOwn);
      if (call.name === "close" && device.requests.length > 0) this.failRequest(device, device.requests[0]!);
      else if (message !== undefined) this.receiverOf(message).start(this.prepareArrival(message));
      else if (time.listTimers().length > 0) await time.advanceTo(time.nextTimerNs());
      else break;
      await time.advanceTo(time.nowNs);
    }
    for (let ms = 0; ms < REAL_WAIT_MS && isOpen() && !this.application.habits; ms += REAL_SLICE_MS) {
      await device.waitInRealTime(REAL_SLICE_MS);
      await this.settle();
      if (!isOpen()) this.waitedInRealTime = call.name;
    }
    return !isOpen();
  }

  failByHang({ index }: Device, { name }: Call): never {
    this.world.fail("CRASH", index, "it ends", `${name}() never ends`, `${name}() never ends`);
    throw FAILED;
  }

  /** Runs the calls that were started, with their short timers. */
  async settle(): Promise<void> {
    const { time } = this;
    const endNs = time.nowNs + STEP_NS;
    this.world.heartbeat[HEARTBEAT.progress]!++;
    for (let atNs = time.nowNs; atNs <= endNs; atNs = time.nextTimerNs()) await time.advanceTo(atNs);
  }

  noteError(device: Device, error: unknown, call: Call | undefined, hasLostRequest: boolean): void {
    if (this.isClosing && !device.isUp && call?.name !== "close") return;
    // A call may pass a lost request on to its caller. Without a caller, the rejection ends a Node process.
    if (call && error instanceof NetworkError) return;
    // An application may wrap the error of the network in one of its own.
    if (call && hasLostRequest && call.role !== "member" && !isProgrammingError(error)) return;
    if (call?.role !== "member" && this.isDriftGuard(error)) return;
    this.thrown ??= { error, call };
    failByException(
      this.world,
      device.index,
      error,
      call ? `${call.name}() ` : "a timer, a listener or a call that nobody awaits ",
      call?.role === "member" ? CHECK_ORACLES.get(call.name) : undefined,
    );
  }

  post(from: number, to: number, letter: Letter): void {
    const message = this.network.post(from, to, letter, this.time.stepId);
    this.story?.noteSent(message, from, to);
  }

  receiverOf(message: number): Device {
    return this.all[this.world.mail.to[message]!]!;
  }

  /** Takes a message out of the network, and makes the call that hands it over. */
  prepareArrival(message: number): Call {
    const { world, network } = this;
    const { definition, transfer } = this.application;
    const [sender, device] = [this.all[world.mail.from[message]!]!, this.receiverOf(message)];
    const letter = network.open(message);
    const { kind, body, request } = letter;
    const place = placeInFlight(world, message);
    const how = place >= 0 ? "" : world.mail.arrivals[message]! > 0 ? " again" : " late";
    const told = this.story?.tell(
      place < 0 ? "again" : "deliver",
      device.index,
      `${device.id} receives m${message} from ${sender.id}${how}`,
      {
        received: { number: message, from: sender.index, to: device.index },
        content: network.describe(message),
      },
    );
    if (place >= 0) world.mail.takeOut(place);
    network.noteArrival(message);
    if (kind === "request") return this.prepareRequest(sender, request!, body as unknown[]);
    if (request) return { name: "api", role: "receive", run: () => request.settle?.(kind === "error", body) };
    const excuses = (error: unknown) => {
      if (!this.isDriftGuard(error)) return false;
      if (told) told.refused = String(error);
      if (place >= 0) world.mail.putBack(message);
      return true;
    };
    if (kind === "state")
      return { name: "merge", role: "receive", run: () => transfer!.merge(device.app, body), excuses };
    return {
      name: "receive",
      role: "receive",
      run: () => definition.receive!(device.app, copyMessage(body), sender.id),
      excuses,
    };
  }

  /** Tells the caller that no answer will come. */
  failRequest(device: Device, request: Request): void {
    device.lostRequests++;
    device.start({
      name: "api",
      role: "receive",
      run: () => request.settle?.(true, new NetworkError("the connection was lost")),
    });
  }

  /** An error about time, while the clocks differ, refuses the call. It comes again in the final exchange, where they agree. */
  private isDriftGuard(error: unknown): boolean {
    const { regions, latestMs, coverage } = this.world;
    if (regions.every(({ clock }) => clock.ms >= latestMs) || isProgrammingError(error)) return false;
    const { name, code, message = error } = Object(error);
    if (!/drift|skew|clock|future|ahead|time|hlc/i.test(`${name} ${code} ${String(message)}`)) return false;
    this.driftRefusals++;
    coverage.met(SITUATION.driftRefusal);
    coverage.count("exceptions taken for a drift guard");
    return true;
  }

  private prepareRequest(client: Device, request: Request, args: unknown[]): Call {
    const name = request.path.join(".");
    const owner = request.path.slice(0, -1).reduce<unknown>((part, key) => Object(part)[key], this.all[0]!.app);
    const method: unknown = name === "" ? owner : Object(owner)[request.path.at(-1)!];
    if (typeof method !== "function")
      throw describeMistake(
        this.application.path,
        "server",
        `A client calls api.${name}(), and the server has no such method.`,
      );
    if (args.some((argument) => typeof argument === "function"))
      throw describeMistake(
        this.application.path,
        "server",
        `A client gives api.${name}() a function, which no network carries. Let the server call \`send\`, and add \`receive\`.`,
      );
    // The caller has a single connection, on which it gets the answer to the first copy of its request.
    const isCopy = request.hasArrived === true;
    request.hasArrived = true;
    const answer = (kind: "answer" | "error", body: unknown) => {
      if (request.settle && !isCopy) this.post(0, client.index, { kind, body, request });
    };
    return {
      name,
      role: "receive",
      run: () => method.apply(owner, copyMessage(args)),
      onResult: (result) => answer("answer", copyMessage(result)),
      excuses(error) {
        // A server refuses a request by throwing.
        answer("error", error);
        return !isProgrammingError(error);
      },
    };
  }

  private findClock(index: number): { ms: number } {
    const { regions } = this.world;
    return (regions[index] ?? regions[0]!).clock;
  }

  private makeContext(device: Device): AppContext {
    return {
      id: device.id,
      storageName: `${device.id}-${THREAD_NAME}-${this.number}`,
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
      throw new TypeError("send() needs a member `receive`, which takes the message");
    if (this.isCutOff(device)) return;
    const letter: Letter = { kind: "message", body: copyMessage(message) };
    // As a listener, `send` may get further arguments, which are no address.
    const isForAll = typeof to !== "string" || (world.hasServer && device.index > 0);
    const ids = Array.from({ length: Math.max(world.regions.length, this.all.length) }, (_, index) =>
      nameReplica(index, world),
    );
    if (!isForAll && !ids.includes(to))
      throw new TypeError(`send() got the receiver ${show(to)}, and the ids are ${ids.join(", ")}`);
    if (isForAll) this.broadcasts.push([device.index, letter]);
    else this.hasAddressedMessages = true;
    for (const [index, id] of ids.entries()) {
      if (isForAll ? index !== device.index && world.isLinked(device.index, index) : id === to)
        this.post(device.index, index, letter);
    }
  }

  private makeApi(device: Device, path: readonly string[]): unknown {
    const call = (...args: unknown[]) =>
      new Promise((resolve, reject) => {
        const body = copyMessage(args);
        const request: Request = {
          path,
          settle(isError, result) {
            request.settle = undefined;
            if (!(result instanceof NetworkError)) device.answeredRequests++;
            device.requests.splice(device.requests.indexOf(request), 1);
            (isError ? reject : resolve)(result);
          },
        };
        device.requests.push(request);
        if (!this.isCutOff(device)) this.post(device.index, 0, { kind: "request", body, request });
      });
    // Promises and JSON ask every object for these members, and a method keeps `bind` and `call`.
    const isLocal = (key: string) => key === "then" || key === "toJSON" || (path.length > 0 && key in call);
    return new Proxy(call, {
      get: (_, key) =>
        typeof key === "symbol" || isLocal(key) ? Reflect.get(call, key) : this.makeApi(device, [...path, key]),
    });
  }
}
