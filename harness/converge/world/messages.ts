// Sends and delivers a CRDT's messages. Payloads are opaque, so each send records which operations the message must
// contain and which it may contain. Each delivery adds them to the receiver's reference model, against which the
// replica's value is checked.

import type { Awaitable, Stamp } from "../../contracts/crdt-adapter.ts";
import { CLOCK_DRIFT, checkClock, toDriftRefusal } from "../oracles/clock-oracles.ts";
import { judge } from "../oracles/judge-values.ts";
import { isPromise, recover, resume, runTask, type Task, wait } from "../task.ts";
import { fingerprint, same, show, showBeside } from "../values.ts";
import { SITUATION } from "./coverage.ts";
import { HEARTBEAT } from "./heartbeat.ts";
import type { ReferenceModel } from "./reference-model.ts";
import type { Region } from "./region.ts";
import { assertSynchronous, type PreparedAdapter } from "./replica.ts";
import type { World } from "./world.ts";

/**
 * Exports a region's message for a peer, puts it in flight, and records which operations it carries. Returns the
 * message's number, or -1 if there was nothing to send.
 * @param encoding an index into the adapter's encodings
 * @param throughCodec whether to round-trip the message through the adapter's codec
 */
export function sendMessage(
  world: World,
  from: Region,
  to: number,
  encoding: number,
  throughCodec: boolean,
): Awaitable<number> {
  const { request } = world;
  request.peer = world.regions[to]!.id;
  request.since = world.peerVersions.version[from.index * world.regions.length + to];
  request.from = 0;
  request.to = 0;
  let payload = from.replica.export(world.capabilities.encodings[encoding]!.name, request);
  if (throughCodec) payload = runTask(roundTripThroughCodec(world.adapter, payload));
  return isPromise(payload)
    ? resume(payload, postState, world, from, to, encoding)
    : postState(payload, world, from, to, encoding);
}

function postState(payload: unknown, world: World, from: Region, to: number, encoding: number): number {
  if (payload === undefined) return -1;
  const { adapter, truth, mail } = world;
  const { kind } = world.capabilities.encodings[encoding]!;
  const pair = from.index * world.regions.length + to;
  const message = put(world, from, to, encoding, payload);
  const { words } = truth;
  const known =
    kind !== "operations" && world.capabilities.buffered && adapter.exportsPending ? truth.received : truth.known;
  const sure = world.capabilities.partial && !adapter.exportsPending && !truth.isClosed(from.index);
  const part = sure ? truth.closedPart(from.index) : sentByClient(world, from);
  for (let word = 0; word < words; word++) {
    const all = part?.[word] ?? known[from.index * words + word]!;
    const since = kind === "delta" ? world.peerVersions.known[pair * words + word]! : 0;
    mail.carried[message * words + word] = all & ~since;
    mail.needs[message * words + word] = since;
    mail.knowledge[message * words + word] = truth.mayKnowWord(from.index, word);
  }
  return message;
}

/**
 * Returns the operations that a client's push must contain, as a bit set: its own, minus those that the server has
 * confirmed. Undefined means all operations that the sender has.
 */
function sentByClient({ hasServer, truth, finalExchange }: World, region: Region): Int32Array | undefined {
  const { isServerComplete } = finalExchange;
  if (!hasServer || region.index === 0 || isServerComplete) return undefined;
  return ownOperations(truth, region).map((mask, word) => mask & ~truth.confirmedWord(region.index, word));
}

/** Returns a bit set of the operations that a region has performed under its current replica id. */
function ownOperations({ words }: ReferenceModel, { own, ownCount }: Region): Int32Array {
  const mask = new Int32Array(words);
  for (let at = 0; at < ownCount; at++) mask[own[at]! >>> 5]! |= 1 << (own[at]! & 31);
  return mask;
}

/**
 * Broadcasts a region's own operations from index `first` up to, but excluding, `end`. Puts one message in flight for
 * each other region, and returns the number of messages.
 */
export function* broadcast(
  world: World,
  from: Region,
  encoding: number,
  first: number,
  end: number,
  throughCodec: boolean,
): Task<number> {
  const { adapter, truth, mail } = world;
  const request = { peer: "", since: undefined, from: first, to: end };
  const exported = from.replica.export(world.capabilities.encodings[encoding]!.name, request);
  const payload = yield* throughCodec ? roundTripThroughCodec(adapter, exported) : wait(exported);
  if (payload === undefined) return 0;
  const { words } = truth;
  let original = -1;
  for (let step = 1; step < world.regions.length; step++) {
    const to = (from.index + step) % world.regions.length;
    if (original >= 0) {
      const copy = mail.copy(original, from.index, to, mail.payload[original]);
      mail.copyOf[copy] = -1;
      mail.fingerprint[copy] = mail.fingerprint[original]!;
      continue;
    }
    original = put(world, from, to, encoding, payload);
    for (let word = 0; word < words; word++) {
      let carried = 0;
      let needs = 0;
      for (let at = first; at < end; at++) {
        const operation = from.own[at]!;
        if (operation >>> 5 === word) carried |= 1 << (operation & 31);
        needs |= truth.deps[operation * words + word]!;
      }
      mail.carried[original * words + word] = carried;
      mail.needs[original * words + word] = needs & ~carried;
      mail.knowledge[original * words + word] = truth.mayKnowWord(from.index, word);
    }
  }
  return world.regions.length - 1;
}

function put(world: World, from: Region, to: number, encoding: number, payload: unknown): number {
  const { adapter } = world;
  const message = world.mail.post(from.index, from.session, to, encoding, from.sent++, payload);
  if (world.capabilities.usesVersions) {
    world.mail.version[message] = world.peerVersions.areSent
      ? assertSynchronous(from.replica.version?.(), "version", adapter)
      : undefined;
  }
  if (world.checks.checksFingerprints) world.mail.fingerprint[message] = fingerprint(payload);
  return message;
}

/**
 * Encodes a message with the adapter's codec, and decodes it again. Returns undefined if there is no message or no
 * codec.
 */
export function* roundTripThroughCodec({ codec }: PreparedAdapter, exported: Awaitable<unknown>): Task<unknown> {
  const message = yield* wait(exported);
  if (message === undefined || codec === undefined) return undefined;
  return yield* wait(codec.decode(yield* wait(codec.encode(message))));
}

export function placeInFlight({ mail }: World, message: number): number {
  for (let place = 0; place < mail.inFlightCount; place++) if (mail.inFlight[place] === message) return place;
  return -1;
}

/** Whether a message can arrive now: its link must be up, and the declared order of the network must allow it. */
export function canArrive(world: World, message: number): boolean {
  const { mail, truth } = world;
  const to = mail.to[message]!;
  if (world.links.cutCount > 0 && !world.reaches(mail.via[message]!, to)) return false;
  if (world.capabilities.causal && !truth.covers(to, mail.needs, message * truth.words)) return false;
  return !world.capabilities.fifo || isFirstInLine(world, message);
}

function isFirstInLine({ mail }: World, message: number): boolean {
  for (let place = 0; place < mail.inFlightCount; place++) {
    const other = mail.inFlight[place]!;
    if (other === message) return true;
    if (mail.to[other] === mail.to[message] && mail.from[other] === mail.from[message]) return false;
  }
  return true;
}

/**
 * Delivers a message to a region's replica. If the replica rejects it, `world.action.refusal` holds the error code, and
 * the reference model stays unchanged.
 */
export function receiveMessage(world: World, region: Region, message: number): Awaitable<void> {
  world.heartbeat[HEARTBEAT.progress]!++;
  // Read a new replica's value before the delivery, so that there is something to compare with afterwards.
  region.view ??= assertSynchronous(region.replica.value(), "value", world.adapter);
  const remote = world.adapter.hlc?.messageStamp(world.mail.payload[message]);
  return isPromise(remote)
    ? resume(remote, callReceive, world, region, message)
    : callReceive(remote, world, region, message);
}

function callReceive(remote: Stamp | undefined, world: World, region: Region, message: number): Awaitable<void> {
  const { replica } = region;
  // `state()` must not return a promise, but only `checkUntouched` verifies that, to keep this hot path fast.
  const stateBefore = replica.state?.();
  let refusal: Awaitable<string | undefined>;
  try {
    refusal = replica.receive(world.mail.payload[message]);
  } catch (error) {
    refusal = toDriftRefusal(error, world, region, remote);
  }
  return isPromise(refusal)
    ? resume(
        recover(refusal, toDriftRefusal, world, region, remote),
        handleReceiveResult,
        world,
        region,
        message,
        remote,
        stateBefore,
      )
    : handleReceiveResult(refusal, world, region, message, remote, stateBefore);
}

/** Handles the result of a replica's `receive()`: validates it, updates the reference model, and runs the checks. */
export function handleReceiveResult(
  refusal: string | undefined,
  world: World,
  region: Region,
  message: number,
  remote: Stamp | undefined,
  stateBefore: unknown,
): void {
  if (refusal !== undefined && typeof refusal !== "string") {
    world.action.refusal = undefined;
    world.fail(
      "CRASH",
      region.index,
      "receive() returns undefined or an error code",
      `receive() returned ${show(refusal)}`,
    );
    return;
  }
  world.action.refusal = refusal;
  if (world.checks.checksFingerprints && !isUnchanged(world, message, region.index)) return;
  if (!checkClock(world, region, "receive", false, remote, refusal)) return;
  if (refusal === undefined) {
    noteArrival(world, region, message);
    learn(world, region, message);
    rememberPeer(world, region, message);
    if (world.checks.judgesEachMessage) judge(world, region);
  } else {
    world.coverage.countSituation(refusal === CLOCK_DRIFT ? SITUATION.driftRefusal : SITUATION.otherRefusal);
    if (!world.checks.isOverlapping) checkUntouched(world, region, stateBefore);
  }
}

/** INPUT-MUTATED: checks that a message has not changed since it was sent. Returns false on a failure. */
export function isUnchanged(world: World, message: number, region: number): boolean {
  const { mail } = world;
  const payload = mail.payload[message];
  if (fingerprint(payload) === mail.fingerprint[message]) return true;
  const expected = `message ${message} is not mutated by its sender or receivers`;
  world.fail("INPUT-MUTATED", region, expected, `it is ${show(payload)} now`);
  return false;
}

function learn(world: World, region: Region, message: number): void {
  const { truth, mail, regions } = world;
  const { buffered, hasGaps } = world.capabilities;
  const offset = message * truth.words;
  if (world.hasServer && region.index > 0) {
    // A client may correctly revert to an older server state in two cases: the server was restored from a backup, or
    // the CRDT assumes FIFO delivery and so need not detect a stale duplicate.
    const mayForget = regions[0]!.session > 0 || world.capabilities.fifo;
    const sure = ownOperations(truth, region);
    if (!hasUncertainContent(world, region, message)) addMask(sure, mail.carried, offset);
    truth.learnFromServer(region.index, sure, mail.knowledge, offset, mayForget);
  } else if (!world.capabilities.writesLate || !world.checks.judgesEachMessage) {
    if (buffered) truth.learnBuffered(region.index, mail.carried, offset);
    else if (!hasUncertainContent(world, region, message)) truth.learn(region.index, mail.carried, offset);
  }
  if (!hasGaps) return;
  for (let word = 0; word < truth.words; word++) {
    truth.possible[region.index * truth.words + word]! |= mail.knowledge[offset + word]!;
  }
}

/** ORs the bit set that starts at `masks[offset]` into `sum`. */
function addMask(sum: Int32Array, masks: Int32Array, offset: number): void {
  for (let word = 0; word < sum.length; word++) sum[word]! |= masks[offset + word]!;
}

/**
 * Whether the receiver lacks operations that a delta is based on. It is then uncertain which operations it gains,
 * because a delta omits those without effect, such as a repeated removal or an overwritten write.
 */
const lacksBase = (
  { truth, mail, capabilities: { partial, encodings } }: World,
  region: Region,
  message: number,
): boolean =>
  !partial &&
  encodings[mail.encoding[message]!]!.kind === "delta" &&
  !truth.covers(region.index, mail.needs, message * truth.words);

/**
 * Whether it is uncertain which operations a message gives its receiver: it may be one page of a paginated sync, or a
 * delta whose base is missing.
 */
const hasUncertainContent = (world: World, region: Region, message: number): boolean =>
  (world.capabilities.sendsInParts && world.checks.judgesEachMessage) || lacksBase(world, region, message);

/** Records the sender's version at the receiver, as the base for later deltas. Outdated messages are ignored. */
function rememberPeer(world: World, region: Region, message: number): void {
  if (!world.capabilities.usesVersions || !world.peerVersions.areSent) return;
  const { mail, truth } = world;
  const from = mail.from[message]!;
  if (from === region.index || mail.fromSession[message] !== world.regions[from]!.session) return;
  const pair = region.index * world.regions.length + from;
  if (world.peerVersions.sequence[pair]! >= mail.sequence[message]!) return;
  world.peerVersions.sequence[pair] = mail.sequence[message]!;
  world.peerVersions.version[pair] = mail.version[message];
  for (let word = 0; word < truth.words; word++) {
    world.peerVersions.known[pair * truth.words + word] = mail.knowledge[message * truth.words + word]!;
  }
}

function noteArrival({ mail, coverage, truth }: World, region: Region, message: number): void {
  if (mail.arrivals[message] === 0) mail.firstArrivalAfter[message] = region.received;
  else if (region.received > mail.firstArrivalAfter[message]! + 1) coverage.countSituation(SITUATION.duplicateLate);
  mail.arrivals[message]!++;
  region.received++;
  if (!truth.covers(region.index, mail.needs, message * truth.words)) coverage.countSituation(SITUATION.gap);
}

function checkUntouched(world: World, region: Region, stateBefore: unknown): void {
  const { replica } = region;
  const stamp = replica.stamp?.();
  if (
    stamp !== undefined &&
    world.adapter.hlc !== undefined &&
    (stamp.l !== region.stampL || stamp.c !== region.stampC)
  ) {
    fail(world, region, `the clock at (${region.stampL}, ${region.stampC})`, `the clock at (${stamp.l}, ${stamp.c})`);
    return;
  }
  const state = assertSynchronous(replica.state?.(), "state", world.adapter);
  if (state !== stateBefore && !same(state, stateBefore)) {
    fail(world, region, `the state ${showBeside(stateBefore, state)}`, showBeside(state, stateBefore));
    return;
  }
  // Skip the comparison during the final exchange, where `region.view` is not updated after each message.
  if (!world.checks.judgesEachMessage) return;
  const view = replica.value();
  if (view !== region.view && !same(view, region.view))
    fail(world, region, showBeside(region.view, view), showBeside(view, region.view));
}

function fail(world: World, region: Region, before: string, after: string): void {
  const what = `after the refusal (${world.action.refusal}) still`;
  world.fail("REJECT-MUTATED", region.index, `${what} ${before}`, after);
}
