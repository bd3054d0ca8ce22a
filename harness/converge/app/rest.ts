// The replicas of an application sync without faults until they are at rest. At the end of a schedule, a new one then joins.

import { fingerprint, same, show, showBeside } from "../values.ts";
import type { RecordedStep } from "../world/recorded-steps.ts";
import { copyView, countRows, listLeaves } from "./copy.ts";
import type { Device } from "./device.ts";
import { FAILED, nameReplica } from "./devices.ts";
import type { Scene } from "./scene.ts";

/** The random numbers of the final exchange are those of a step with this id. */
const FINAL_STEP = 2 ** 20;
/** Views that differ get so many rounds without any news. Before each, four times as much time passes, for a sync that backs off. */
const PATIENT_ROUNDS = 6;
const FIRST_PAUSE_MS = 60_000;
/** How far a round follows the timers that are pending: while the views agree, and while they differ. */
const AGREED = { withinNs: 60e9, timers: 1_000 };
const PATIENT = { withinNs: 86_400e9, timers: 200_000 };
/** A timer that sends something takes as long as this many others, and counts so. */
const SENDING_TIMER = 16;
/** A timer may only start the next one, as in a retry. So a round also follows this many that begin in it. */
const CHAINED_TIMERS = 8;
/** The rounds that any application gets, besides those for its actions and its data. */
const BASE_ROUNDS = 40;
/** A round may have this many messages for each of those rounds and each link. */
const MESSAGES_PER_ROUND = 8;
/** A client that polls without a pause is at rest when so many of its requests and answers in a row were known ones. */
const IDLE_POLLS = 8;
/** A sync of all replicas takes this long. Otherwise the next action would have the time of one that it has seen. */
const REST_MS = 10;

export async function judgeAtRest(scene: Scene): Promise<void> {
  const { world, devices } = scene;
  const { story, application } = devices;
  scene.step = undefined;
  devices.time.stepId = FINAL_STEP;
  world.cut.fill(0);
  world.cuts = 0;
  for (const { clock } of world.regions) clock.ms = world.latestMs;
  if (story) story.isFinal = true;
  story?.beginExchange("the final exchange begins: all sync without faults, until nothing changes");
  const exchange = new Exchange(scene);
  const healedAtMs = devices.all[0]!.process.wallMs();
  const hadDiffered = !agree(devices.replicas);
  await exchange.runUntilRest();
  for (const device of devices.replicas)
    for (const open of device.calls.filter(({ role }) => role !== "sync")) {
      if (!device.calls.includes(open)) continue;
      if (!(await devices.complete(device, open))) devices.failByHang(device, open);
      await exchange.runUntilRest();
    }
  compareViews(scene, "DIVERGED");
  const { agreedAt = { rounds: 0, wallMs: healedAtMs } } = exchange;
  if (hadDiffered) world.coverage.noteAgreement(agreedAt.rounds, Math.max(0, agreedAt.wallMs - healedAtMs));
  // Without a sync, a new replica cannot ask for what was sent to single replicas.
  if (application.definition.sync || world.hasServer || !devices.hasAddressedMessages) {
    await exchange.join();
    compareViews(scene, "LATE-JOINER");
    if (world.hasChanged) world.coverage.count("late joiners");
  } else world.coverage.count("skipped joiners");
  scene.isAtRest = true;
  scene.onlyWriter.judgeAtRest(devices.all);
  scene.history.noteRest(devices.replicas[0]!.view, devices.time.listTimers().length > 0);
  if (world.hasChanged) world.coverage.count("synced changes");
  world.coverage.reach("rows", countRows(devices.replicas[0]!.view));
  // A restore may take acknowledged actions, which is a limit and no violation.
  if (application.definition.checkAtRest && !scene.used.has("restore")) await checkAtRest(scene);
}

async function checkAtRest({ devices, world, history }: Scene): Promise<void> {
  const device = devices.replicas[0]!;
  const { view, index } = device;
  const result = await devices.ask(device, "checkAtRest", () =>
    devices.application.definition.checkAtRest!(copyView(view), history.listForUser()),
  );
  if (result === false)
    world.fail("REST-CHECK", index, "checkAtRest() passes", `checkAtRest() returned false for ${show(view)}`);
  else if (world.hasChanged) world.coverage.count("checks at rest");
}

/** Performs a sync to rest that is a step of a schedule. */
export async function performRest(scene: Scene, step: RecordedStep): Promise<true> {
  const { story, time, replicas } = scene.devices;
  scene.beginStep(step);
  story?.beginExchange("all sync without faults, until nothing changes");
  const hasAgreed = await syncToRest(scene);
  if (story) story.isExchanging = false;
  if (hasAgreed) scene.history.noteRest(replicas[0]!.view, time.listTimers().length > 0);
  scene.moveClocks(REST_MS);
  return true;
}

/** Heals the links, and syncs until nothing changes. False: the replicas do not agree, which is no failure while their clocks differ. */
export function syncToRest(scene: Scene): Promise<boolean> {
  scene.world.cut.fill(0);
  scene.world.cuts = 0;
  return new Exchange(scene, "midway").tryToAgree(() => false);
}

/**
 * Syncs only until the replicas agree, so that little time passes.
 * @param writer has just acted. Its action may not show yet, so an agreement on `viewBefore` does not count
 */
export async function syncToAgreement(scene: Scene, writer?: Device, viewBefore?: unknown): Promise<boolean> {
  const { replicas, application } = scene.devices;
  const isDone = () => agree(replicas) && (writer === undefined || !same(writer.view, viewBefore));
  if (writer && application.transfer) {
    for (const peer of replicas) {
      if (peer === writer) continue;
      await scene.sync(writer, peer);
      await scene.deliver(scene.world.mail.count - 1);
    }
    if (isDone()) return true;
  }
  return await new Exchange(scene, "midway").tryToAgree(isDone);
}

/** Ends an exchange in the middle of a schedule that cannot come to rest. The final exchange judges that. */
const RESTLESS = new Error("The replicas do not come to rest");
/** In the middle of a schedule, views that differ get so many rounds without a change. */
const MIDWAY_ROUNDS = 3;

function compareViews(scene: Scene, oracle: string): void {
  const { world, devices } = scene;
  const { replicas } = devices;
  if (agree(replicas)) return;
  const votes = replicas.map(({ view }) => replicas.filter((other) => same(view, other.view)).length);
  const usual = replicas[votes.indexOf(Math.max(...votes))]!;
  const odd = replicas.find(({ view }) => !same(view, usual.view))!;
  const stuck = replicas.find((device) => device.isIn("sync"));
  const actual = `${showBeside(odd.view, usual.view)}${stuck ? `, and the sync() of ${stuck.id} never ends` : ""}`;
  scene.isAtRest = true;
  world.fail(oracle, odd.index, `${odd.id} shows what ${usual.id} shows: ${showBeside(usual.view, odd.view)}`, actual);
  world.failure!.comparedWith = usual.index;
  throw FAILED;
}

const agree = (replicas: readonly Device[]): boolean =>
  replicas.every(({ view, isBusy }) => !isBusy && same(view, replicas[0]!.view));

class Exchange {
  /** After how many rounds the views first agreed, and when the last of them had changed. */
  agreedAt: { rounds: number; wallMs: number } | undefined;
  private rounds = 0;
  private readonly scene: Scene;
  private readonly when: "midway" | "at the end";
  /** True: no further timer and round is needed. */
  private isDone = (): boolean => false;
  /** The fingerprints of the messages so far. */
  private readonly seen = new Set<number>();
  /** The views before the exchange. How long it may take depends on their size. */
  private readonly views: unknown[];
  private size: number | undefined;

  constructor(scene: Scene, when: "midway" | "at the end" = "at the end") {
    this.scene = scene;
    this.when = when;
    this.views = [scene.devices.application.habits?.seeded?.view, ...scene.devices.replicas.map(({ view }) => view)];
  }

  /** Unlike `runUntilRest`, it moves no clock and fails no schedule. */
  async tryToAgree(isDone: () => boolean): Promise<boolean> {
    const { scene } = this;
    const { replicas, application } = scene.devices;
    this.isDone = isDone;
    // A page of changes may change no view, so messages get a second round.
    const quietRounds = application.transfer ? 1 : 2;
    try {
      await this.deliverAll();
      for (let unchanged = 0; unchanged < (agree(replicas) ? quietRounds : MIDWAY_ROUNDS); ) {
        const changesBefore = scene.changes;
        await this.runRound();
        if (isDone()) return true;
        unchanged = scene.changes > changesBefore ? 0 : unchanged + 1;
        if (this.exceeds(this.rounds)) return false;
      }
    } catch (error) {
      if (error !== RESTLESS) throw error;
      return false;
    }
    return agree(replicas);
  }

  async runUntilRest(): Promise<void> {
    const { scene, seen } = this;
    const { replicas } = scene.devices;
    await this.deliverAll();
    this.noteAgreement();
    let changing = 0;
    let unchanged = 0;
    let silent = 0;
    for (;;) {
      const [changesBefore, seenBefore] = [scene.changes, seen.size];
      await this.runRound();
      this.noteAgreement();
      if (scene.changes > changesBefore) {
        if (this.exceeds(++changing)) this.failToRest(`the views still change after ${changing} rounds`);
        unchanged = 0;
        silent = 0;
        continue;
      }
      if (agree(replicas)) return;
      // A page may change no view. But messages with an id or a time are new forever, so they count only for a while.
      if (seen.size === seenBefore) silent++;
      if (silent > PATIENT_ROUNDS || this.exceeds(++unchanged)) return;
      if (unchanged <= PATIENT_ROUNDS) await this.pause(FIRST_PAUSE_MS * 4 ** (unchanged - 1));
    }
  }

  async join(): Promise<void> {
    const { scene } = this;
    const { devices, world } = scene;
    const index = devices.all.length;
    const missed = devices.application.losesMessages ? [] : devices.broadcasts;
    devices.story?.tell("join", index, `${nameReplica(index, world)} joins as a new replica`);
    for (const [from, letter] of missed) if (world.isLinked(from, index)) devices.post(from, index, letter);
    const joiner = await devices.boot(index);
    await scene.settle();
    if (devices.application.transfer) await scene.sync(devices.all[world.finishBits % index]!, joiner);
    else await scene.sync(joiner, devices.all[0]!);
    await this.deliverAll();
    if (!agree(devices.replicas)) await this.runUntilRest();
  }

  private noteAgreement(): void {
    const { scene, rounds } = this;
    if (this.agreedAt === undefined && agree(scene.devices.replicas))
      this.agreedAt = { rounds, wallMs: scene.changedAtMs };
  }

  private async runRound(): Promise<void> {
    const { scene } = this;
    this.rounds++;
    const { all, replicas, application, time } = scene.devices;
    for (let turn = 0; turn < replicas.length; turn++) {
      const device = replicas[(turn + scene.world.finishBits) % replicas.length]!;
      for (const peer of all) {
        if (peer === device || !scene.world.isLinked(device.index, peer.index)) continue;
        await scene.sync(device, peer);
        if (!application.transfer) await this.deliverAll();
      }
    }
    // States cross each other. One after the other, they would hide a merge in which the receiver always gives way.
    await this.deliverAll();
    if (time.hadTimers) await this.followTimers();
  }

  /** Lets each pending timer fire. Messages arrive in between, so that no request times out. */
  private async followTimers(): Promise<void> {
    const { time, replicas } = this.scene.devices;
    const startNs = time.nowNs;
    const pending = [...time.listTimers()];
    let isAgreed = agree(replicas);
    for (let fired = 0; ; fired++) {
      const { withinNs, timers } = isAgreed ? AGREED : PATIENT;
      const awaited = fired < CHAINED_TIMERS ? time.listTimers() : pending;
      if (this.isDone() || fired >= timers || !awaited.some(({ run, atNs }) => run && atNs <= startNs + withinNs))
        break;
      // No view is read here, because reading may start a timer again.
      await time.advanceTo(time.nextTimerNs());
      if (this.scene.world.mail.inFlightCount === 0) continue;
      await this.deliverAll();
      fired += SENDING_TIMER;
      isAgreed = agree(replicas);
    }
    await this.scene.settle();
    await this.deliverAll();
  }

  /** With timers, only the wall clocks go on: a short interval would fire a million times. */
  private async pause(ms: number): Promise<void> {
    const { devices, world } = this.scene;
    if (devices.time.listTimers().length === 0) await devices.time.advanceTo(devices.time.nowNs + ms * 1e6);
    else for (const { clock } of world.regions) clock.ms += ms;
  }

  private async deliverAll(): Promise<void> {
    const { scene, seen } = this;
    const { mail } = scene.world;
    const { network, all, application } = scene.devices;
    const waiting = mail.inFlightCount;
    const perRound = MESSAGES_PER_ROUND * all.length ** 2;
    for (let count = 0, idle = 0; mail.inFlightCount > 0 && idle < waiting + IDLE_POLLS * all.length; count++) {
      if (this.exceeds(Math.max(count / perRound, mail.inFlightCount / all.length ** 2) - waiting))
        this.failToRest(`${count} messages have arrived, and each leads to another`);
      const message = mail.inFlight[0]!;
      const { body, request } = network.open(message);
      const before = seen.size + scene.changes;
      if (!application.transfer?.isOpaque)
        seen.add(fingerprint([mail.from[message], mail.to[message], request?.path, body]));
      const { driftRefusals } = scene.devices;
      await scene.deliver(message);
      if (this.when === "midway" && scene.devices.driftRefusals > driftRefusals) throw RESTLESS;
      idle = request && seen.size + scene.changes === before ? idle + 1 : 0;
    }
  }

  /** Each action and each value may need a round of its own to the server, and another one back. */
  private exceeds(rounds: number): boolean {
    if (rounds <= BASE_ROUNDS) return false;
    // The try-out does not know yet how much data a server has from the start.
    this.size ??= listLeaves(this.views).length + (this.scene.devices.application.habits ? 0 : 500);
    return rounds > BASE_ROUNDS + 2 * (this.scene.actions + this.size);
  }

  private failToRest(actual: string): never {
    const { scene } = this;
    if (this.when === "midway") throw RESTLESS;
    scene.isAtRest = true;
    scene.world.fail("NO-QUIESCENCE", scene.devices.replicas[0]!.index, "the replicas come to rest", actual);
    throw FAILED;
  }
}
