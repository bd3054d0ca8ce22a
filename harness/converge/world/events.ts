// Implements the events of a CRDT schedule: messages, partitions, clock jumps, restarts, restores and garbage
// collection. Local operations are in operation.ts. Each event has two phases: `choose` decodes the schedule's random
// integers a, b and c into `world.action`, and `perform` applies that action to the replicas and to the reference
// model. A replay fills in `world.action` from a recorded step instead.

import type { Awaitable } from "../../contracts/crdt-adapter.ts";
import { checkClock } from "../oracles/clock-oracles.ts";
import { judge } from "../oracles/judge-values.ts";
import { checkRights } from "../oracles/rights-and-claims.ts";
import {
  CLOCK_STEPS_MS,
  DECADES_MS,
  EVENT_KINDS,
  type EventKind,
  NEWEST_MESSAGE,
  START_MS,
  WRONG_DATE_STEPS_MS,
} from "../schedule/schedule.ts";
import { isPromise, resume, runTask, type Task, wait } from "../task.ts";
import { fingerprint } from "../values.ts";
import { SITUATION } from "./coverage.ts";
import { broadcast, canArrive, placeInFlight, receiveMessage, sendMessage } from "./messages.ts";
import { chooseOperation, performOperation } from "./operation.ts";
import { chooseOverlap, performOverlapped } from "./overlap.ts";
import type { Knowledge } from "./reference-model.ts";
import type { Region } from "./region.ts";
import { assertSynchronous } from "./replica.ts";
import type { World } from "./world.ts";

/**
 * One kind of schedule event. `choose` decodes the event's random integers a, b and c into concrete arguments in
 * `world.action`, and `perform` executes it. Both return false if the event is impossible in the current state.
 */
interface EventType {
  choose(world: World, a: number, b: number, c: number): boolean;
  perform(world: World): Awaitable<boolean>;
}

/**
 * Wraps a generator-based event handler as a plain function. Only rare events use generators, which would slow the
 * frequent ones by a tenth.
 */
const asTask = (event: (world: World) => Task<boolean>) => (world: World) => runTask(event(world));

const mayOverlap = (event: "operation" | "deliver", { choose, perform }: EventType): EventType => ({
  choose(world, a, b, c) {
    const isPossible = choose(world, a, b, c);
    if (isPossible && world.capabilities.overlaps) chooseOverlap(world, event, event === "operation" ? a : b);
    return isPossible;
  },
  perform(world) {
    const { action, mail, regions } = world;
    if (action.overlap === undefined) return perform(world);
    return runTask(performOverlapped(world, regions[mail.to[action.overlap.message]!]!, perform));
  },
});

const BY_KIND: Readonly<Record<EventKind, EventType>> = {
  operation: mayOverlap("operation", { choose: chooseOperation, perform: performOperation }),
  clock: { choose: chooseClockStep, perform: stepClock },
  send: { choose: chooseMessage, perform: send },
  deliver: mayOverlap("deliver", { choose: chooseInFlight, perform: deliver }),
  again: { choose: choosePast, perform: deliverAgain },
  lose: { choose: chooseLost, perform: lose },
  cut: { choose: chooseLink, perform: cut },
  heal: { choose: chooseCutLink, perform: heal },
  restart: { choose: chooseRestart, perform: asTask(restart) },
  amnesia: { choose: chooseAmnesia, perform: asTask(wipeRegion) },
  collect: { choose: chooseRegion, perform: asTask(collectGarbage) },
  forward: { choose: chooseForwarded, perform: asTask(forward) },
  backup: { choose: chooseRegion, perform: asTask(backUp) },
  restore: { choose: chooseRestore, perform: asTask(restore) },
  copy: { choose: chooseCopy, perform: asTask(cloneReplica) },
};

/** The event implementations, indexed by the kind number that schedules store. */
export const EVENTS: readonly EventType[] = EVENT_KINDS.map((kind) => BY_KIND[kind]);

function chooseRegion({ action, regions }: World, a: number): boolean {
  action.region = a % regions.length;
  return true;
}

/**
 * A marker in the top three bits of a send event's argument byte `b`. It requests that the message be encoded and
 * decoded with the adapter's codec, to test serialization.
 */
export const THROUGH_CODEC = 7;

/**
 * Decodes a send event: `a` selects the sender, `b` the receiver and `c` the encoding. An operation-based encoding
 * broadcasts to all peers. In schedules with the slow checks, one message in eight is round-tripped through the codec.
 */
function chooseMessage(world: World, a: number, b: number, c: number): boolean {
  const { regions, adapter, action } = world;
  const { encodings } = world.capabilities;
  const region = regions[a % regions.length]!;
  action.region = region.index;
  action.encoding = c % encodings.length;
  const mayUseCodec = adapter.codec !== undefined && (world.checks.deep || world.options.arguments === "unit");
  action.throughCodec = mayUseCodec && b >>> 5 === THROUGH_CODEC;
  if (encodings[action.encoding]!.kind !== "operations") {
    action.peer = peerOf(world, region.index, b);
    return true;
  }
  const waiting = region.ownCount - region.broadcast;
  if (waiting === 0) return false;
  action.operations = 1 + world.choose(b, waiting);
  return true;
}

/** Selects one of a region's peers by the random integer `b`. A client's only peer is the server. */
function peerOf({ regions, hasServer }: World, region: number, b: number): number {
  return hasServer && region > 0 ? 0 : (region + 1 + (b % (regions.length - 1))) % regions.length;
}

function send(world: World): Awaitable<boolean> {
  const { regions, action, mail } = world;
  const { encodings } = world.capabilities;
  const region = regions[action.region]!;
  action.message = mail.count;
  if (encodings[action.encoding]!.kind === "operations") return runTask(sendOperations(world, region));
  action.sent = 1;
  const message = sendMessage(world, region, action.peer, action.encoding, action.throughCodec);
  return isPromise(message) ? resume(message, wasSent) : wasSent(message);
}

const wasSent = (message: number): boolean => message >= 0;

function* sendOperations(world: World, region: Region): Task<boolean> {
  const { action } = world;
  const end = Math.min(region.broadcast + action.operations, region.ownCount);
  if (end === region.broadcast) return false;
  action.sent = yield* broadcast(world, region, action.encoding, region.broadcast, end, action.throughCodec);
  if (action.sent > 0) region.broadcast = end;
  return action.sent > 0;
}

/**
 * Selects a deliverable in-flight message, starting the scan at the random position `a`. Returns false if there is
 * none.
 */
function chooseInFlight(world: World, a: number): boolean {
  const { mail, action } = world;
  const { inFlightCount } = mail;
  const first = a === NEWEST_MESSAGE ? inFlightCount - 1 : world.choose(a, inFlightCount || 1);
  for (let step = 0; step < inFlightCount; step++) {
    action.message = mail.inFlight[(first + step) % inFlightCount]!;
    if (canArrive(world, action.message)) return true;
  }
  return false;
}

/** Delivers the selected message. If the replica rejects it, it stays in flight for a later retry. */
function deliver(world: World): Awaitable<boolean> {
  const { mail, coverage, action } = world;
  const { message } = action;
  const place = placeInFlight(world, message);
  if (place < 0 || !canArrive(world, message)) return false;
  const region = world.regions[mail.to[message]!]!;
  action.region = region.index;
  if (overtakes(world, place)) coverage.countSituation(SITUATION.outOfOrder);
  if (mail.copyOf[message]! >= 0 && mail.from[message] !== region.index)
    coverage.countSituation(SITUATION.forwardedAgain);
  const answer = receiveMessage(world, region, message);
  return isPromise(answer)
    ? resume(answer, completeDelivery, world, region, place)
    : completeDelivery(answer, world, region, place);
}

/**
 * Completes a delivery, removing an accepted message from the network.
 * @param place the message's index in `inFlight`, or -1 for a duplicate or late delivery
 */
function completeDelivery(_: unknown, world: World, region: Region, place: number): true {
  if (world.failure !== undefined || world.action.refusal !== undefined) return true;
  if (place >= 0) world.mail.takeOut(place);
  if (world.capabilities.reportsRights) checkRights(world, region);
  return true;
}

export function overtakes({ mail }: World, place: number): boolean {
  const message = mail.inFlight[place]!;
  for (let earlier = 0; earlier < place; earlier++) {
    const other = mail.inFlight[earlier]!;
    if (mail.to[other] === mail.to[message] && mail.from[other] === mail.from[message]) return true;
  }
  return false;
}

/** Selects an already delivered or lost message for redelivery, by the random integer `a`. */
function choosePast(world: World, a: number): boolean {
  const { mail, action } = world;
  if (mail.pastCount === 0) return false;
  action.message = mail.past[world.choose(a, mail.pastCount)]!;
  return !world.capabilities.fifo || keepsOrder(world, action.message);
}

/**
 * Whether redelivering a message respects a FIFO network's order. Duplicates between peers may arrive at any time, but
 * delayed messages and client-server traffic must stay in order.
 */
function keepsOrder(world: World, message: number): boolean {
  const { mail, hasServer } = world;
  if (mail.arrivals[message]! > 0 && !hasServer) return true;
  for (let other = 0; other < mail.count; other++) {
    if (other === message || mail.from[other] !== mail.from[message] || mail.to[other] !== mail.to[message]) continue;
    if (other > message ? mail.arrivals[other]! > 0 : placeInFlight(world, other) >= 0) return false;
  }
  return true;
}

/** Delivers a duplicate of an earlier message, or a lost message late. */
function deliverAgain(world: World): Awaitable<boolean> {
  const { mail, truth, action } = world;
  const { message } = action;
  // Shrinking may have removed the message's first delivery, in which case this is a normal delivery.
  if (placeInFlight(world, message) >= 0) return deliver(world);
  const to = mail.to[message]!;
  if (message < world.regions[to]!.firstMessage || !world.reaches(mail.via[message]!, to)) return false;
  if (world.capabilities.causal && !truth.covers(to, mail.needs, message * truth.words)) return false;
  const region = world.regions[to]!;
  action.region = to;
  if (mail.arrivals[message]! > 0 && truth.known[to * truth.words] === 0)
    world.coverage.countSituation(SITUATION.toFormerLife);
  const answer = receiveMessage(world, region, message);
  return isPromise(answer)
    ? resume(answer, completeDelivery, world, region, -1)
    : completeDelivery(answer, world, region, -1);
}

/** Selects an already delivered message for its receiver to forward, and a third region as the destination. */
function chooseForwarded(world: World, a: number, b: number): boolean {
  const { mail, regions, action } = world;
  const { pastCount } = mail;
  const first = world.choose(a, pastCount || 1);
  for (let step = 0; step < pastCount; step++) {
    const message = mail.past[(first + step) % pastCount]!;
    if (mail.arrivals[message] === 0) continue;
    const via = mail.to[message]!;
    let to = (via + 1 + (b % (regions.length - 1))) % regions.length;
    if (to === mail.from[message]) to = (to + 1) % regions.length;
    if (to === via) to = (to + 1) % regions.length;
    action.original = message;
    action.peer = to;
    return to !== mail.from[message];
  }
  return false;
}

function* forward(world: World): Task<boolean> {
  const { mail, regions, action } = world;
  const { original, peer } = action;
  const via = mail.to[original]!;
  action.region = via;
  action.message = mail.count;
  const { replica } = regions[via]!;
  const payload = mail.payload[original];
  const passed = replica.forward === undefined ? payload : yield* wait(replica.forward(payload));
  const copy = mail.copy(original, via, peer, passed);
  if (world.checks.checksFingerprints) mail.fingerprint[copy] = fingerprint(mail.payload[copy]);
  return true;
}

/** Selects the in-flight message to drop, by the random integer `a`. */
function chooseLost(world: World, a: number): boolean {
  const { mail, action } = world;
  if (mail.inFlightCount === 0) return false;
  action.message = mail.inFlight[world.choose(a, mail.inFlightCount)]!;
  return true;
}

/** Drops the selected message. A later redelivery event (`again`) may still deliver it late. */
function lose(world: World): boolean {
  const { mail, action } = world;
  const place = placeInFlight(world, action.message);
  if (place < 0) return false;
  action.region = mail.to[action.message]!;
  mail.takeOut(place);
  return true;
}

/** Selects the network link to cut: the random integer `a` picks a region, and `b` one of its peers. */
function chooseLink(world: World, a: number, b: number): boolean {
  const { regions, action } = world;
  action.region = a % regions.length;
  action.peer = peerOf(world, action.region, b);
  return true;
}

/** Selects the partitioned link to heal, by the random integer `a`. */
function chooseCutLink(world: World, a: number): boolean {
  if (world.links.cutCount === 0) return false;
  const { action } = world;
  const count = world.regions.length;
  let nth = a % world.links.cutCount;
  for (let one = 0; one < count; one++) {
    for (let other = one + 1; other < count; other++) {
      if (world.reaches(one, other) || nth-- > 0) continue;
      action.region = one;
      action.peer = other;
      return true;
    }
  }
  return false;
}

function cut(world: World): boolean {
  return setLink(world, 1);
}

function heal(world: World): boolean {
  return setLink(world, 0);
}

/** Cuts (`state` 1) or heals (`state` 0) the selected network link, in both directions. */
function setLink(world: World, state: 0 | 1): boolean {
  const { region, peer } = world.action;
  const count = world.regions.length;
  if (world.links.cut[region * count + peer] === state) return false;
  world.links.cut[region * count + peer] = state;
  world.links.cut[peer * count + region] = state;
  world.links.cutCount += state === 1 ? 1 : -1;
  return true;
}

/**
 * The threshold for a clock event's random byte, from which on the clock jumps to a wrong date, weeks or years away.
 * One clock event in 32 reaches it.
 */
const WRONG_DATE = 248;

/** Decodes a clock jump: the random integer `a` selects the region, and `b` the size of the jump. */
function chooseClockStep({ regions, action, adapter }: World, a: number, b: number): boolean {
  const steps = b >= WRONG_DATE && adapter.hlc === undefined ? WRONG_DATE_STEPS_MS : CLOCK_STEPS_MS;
  action.region = a % regions.length;
  action.stepMs = steps[b % steps.length]!;
  // Do not jump decades ahead twice, because CRDTs need not handle dates in later centuries.
  if (action.stepMs === DECADES_MS && regions[action.region]!.clock.ms > START_MS + DECADES_MS / 2) action.stepMs = 1;
  return true;
}

/** Applies the selected jump to a region's wall clock, which never goes below 0. */
function stepClock(world: World): boolean {
  const { regions, action, coverage } = world;
  const region = regions[action.region]!;
  region.clock.ms = Math.max(0, region.clock.ms + action.stepMs);
  world.latestMs = Math.max(world.latestMs, region.clock.ms);
  if (action.stepMs < 0 && region.clock.ms < region.stampL) coverage.countSituation(SITUATION.clockBack);
  return true;
}

/**
 * Decodes a restart: `a` selects the region, and `b` which state it loses, if any, among the losses that the adapter
 * declares in `survives`.
 */
function chooseRestart({ regions, action, adapter }: World, a: number, b: number): boolean {
  const losses = (adapter.survives ?? []).filter((loss) => loss !== "identity");
  const choice = b % (losses.length + 1);
  action.region = a % regions.length;
  action.lost = choice === 0 ? undefined : losses[choice - 1];
  return true;
}

/** Restarts a region's replica by saving its current state and loading it again. */
function* restart(world: World): Task<boolean> {
  const { truth, adapter, coverage, action } = world;
  const region = world.regions[action.region]!;
  const saved = yield* wait(region.replica.save());
  region.replica = yield* wait(adapter.load(saved, region.context, action.lost));
  region.restartedAt = truth.count;
  region.mayForgetUndo();
  region.invalidateChecks();
  if (world.hasServer && region.index === 0 && hasAnsweredWrite(world))
    coverage.countSituation(SITUATION.restartAfterAnswer);
  if (world.capabilities.writesLate && region.index === 0) {
    region.view = undefined;
    region.stampL = -1;
  }
  if (adapter.persistsPending === false || action.lost === "buffer") {
    const forgot = world.capabilities.buffered
      ? truth.forgetPending(region.index)
      : world.capabilities.partial && truth.keepOnlyClosed(region.index);
    if (forgot) {
      coverage.countSituation(SITUATION.pendingLost);
      region.view = undefined;
    }
  }
  if (checkClock(world, region, "load", false, undefined, undefined)) judge(world, region);
  return true;
}

/** Whether a client has received a response that the server sent after one of that client's writes had reached it. */
const hasAnsweredWrite = ({ regions, truth }: World): boolean =>
  regions.some(({ index, own, ownCount }) =>
    own
      .subarray(0, ownCount)
      .some((operation) => truth.confirmedWord(index, operation >>> 5) & (1 << (operation & 31))),
  );

/** Saves a backup of a region's replica and of its reference model state, for a later `restore` event. */
function* backUp(world: World): Task<boolean> {
  const { truth, adapter, action } = world;
  const region = world.regions[action.region]!;
  region.backup = {
    saved: yield* wait(region.replica.save()),
    knowledge: truth.knowledgeOf(region.index, adapter.persistsPending !== false),
    ownCount: region.ownCount,
    sent: region.sent,
    collections: world.collections,
    stampL: region.stampL,
    stampC: region.stampC,
    undoable: [...region.undoable],
  };
  return true;
}

/** Selects a region that can be restored from its backup, starting the scan at the random index `a`. */
function chooseRestore(world: World, a: number): boolean {
  const { regions, action } = world;
  for (let step = 0; step < regions.length; step++) {
    const region = regions[(a + step) % regions.length]!;
    if (!canRestore(world, region)) continue;
    action.region = region.index;
    return true;
  }
  return false;
}

/**
 * Whether a correct CRDT could survive restoring this region's backup. It could not if garbage was collected since, or
 * if peers may have the region's newer operations, whose ids it would reuse.
 */
function canRestore(world: World, region: Region): boolean {
  const { backup, sent, ownCount } = region;
  if (backup === undefined || backup.collections !== world.collections) return false;
  if (world.hasServer && region.index === 0) return canServerForget(world, backup.knowledge);
  if (!world.capabilities.forgivesGaps) return false;
  return ownCount <= backup.ownCount || (sent <= backup.sent && !world.coordination.isUsed);
}

/**
 * Whether restoring the server's backup is recoverable: each operation that it would lose must still exist on the
 * client that wrote it.
 */
function canServerForget(world: World, { known }: Knowledge): boolean {
  const { truth, regions } = world;
  for (let operation = 0; operation < truth.count; operation++) {
    const isKept = (known[operation >>> 5]! & (1 << (operation & 31))) !== 0;
    const author = regions[truth.region[operation]!]!;
    const isThere = author.context.number === truth.author[operation] && truth.knows(author.index, operation);
    if (hasReachedServer(world, operation) && !isKept && !isThere) return false;
  }
  return true;
}

const hasReachedServer = ({ truth, capabilities: { writesLate, sendsInParts } }: World, operation: number): boolean =>
  writesLate || sendsInParts ? truth.mayHave(0, operation) : truth.knows(0, operation);

/**
 * Restores a region from its backup, losing everything that it received since. Peers discard their record of its
 * version, so they must learn it again.
 */
function* restore(world: World): Task<boolean> {
  const { truth, adapter, coverage, action, regions } = world;
  const region = regions[action.region]!;
  if (!canRestore(world, region)) return false;
  const backup = region.backup!;
  region.ownCount = backup.ownCount;
  region.replica = yield* wait(adapter.load(backup.saved as never, region.context, undefined));
  if (truth.restore(region.index, backup.knowledge)) coverage.countSituation(SITUATION.rolledBack);
  region.stampL = world.capabilities.writesLate && region.index === 0 ? -1 : backup.stampL;
  region.stampC = backup.stampC;
  region.session++;
  region.view = undefined;
  region.undoable = [...backup.undoable];
  region.mayForgetUndo();
  region.invalidateChecks();
  forgetLinks(world, region.index);
  if (checkClock(world, region, "load", false, undefined, undefined)) judge(world, region);
  return true;
}

/**
 * Selects a region to lose all its data. Prefers the receiver of an in-flight message, which may depend on the lost
 * data. The region keeps its replica id if `b` is odd and the CRDT declares that it survives this.
 */
function chooseAmnesia({ regions, action, adapter, mail }: World, a: number, b: number): boolean {
  const { inFlight, inFlightCount, to } = mail;
  action.region = inFlightCount > 0 ? to[inFlight[a % inFlightCount]!]! : a % regions.length;
  action.sameId = b % 2 === 1 && (adapter.survives ?? []).includes("identity");
  return true;
}

/**
 * Whether a region's data may be wiped. A server's never is, and a client's only if it has sent nothing, or the server
 * has all its operations.
 */
function canWipeRegion(world: World, { index, own, ownCount, sent }: Region): boolean {
  if (!world.hasServer) return true;
  return (
    index > 0 && (sent === 0 || own.subarray(0, ownCount).every((operation) => hasReachedServer(world, operation)))
  );
}

/** Simulates total data loss, by replacing a region's replica with an empty one. */
function* wipeRegion(world: World): Task<boolean> {
  const { regions, action } = world;
  const region = regions[action.region]!;
  if (!canWipeRegion(world, region)) return false;
  noteForgotten(world, region);
  world.truth.forget(region.index);
  region.forget();
  if (action.sameId) {
    for (let peer = 0; peer < regions.length; peer++) forgetPeerVersion(world, region.index * regions.length + peer);
  } else {
    takeNewId(world, region);
  }
  yield* wait(world.create(region));
  return true;
}

/** Selects the source (`a`) and the target (`b`) for cloning a replica's saved state. The server is never either. */
function chooseCopy({ regions, action, hasServer }: World, a: number, b: number): boolean {
  const first = hasServer ? 1 : 0;
  const count = regions.length - first;
  if (count < 2) return false;
  action.region = first + (a % count);
  action.peer = first + ((a + 1 + (b % (count - 1))) % count);
  return true;
}

/**
 * Replaces the target region's replica with the source's saved state under a new id, as when a file is copied to a
 * second device. The source keeps running.
 */
function* cloneReplica(world: World): Task<boolean> {
  const { regions, action, truth, adapter } = world;
  const [original, region] = [regions[action.region]!, regions[action.peer]!];
  if (!canWipeRegion(world, region)) return false;
  const saved = yield* wait(original.replica.save());
  // Count the clone as a sent message, because peers can now learn the original's operations from it.
  original.sent++;
  noteForgotten(world, region);
  truth.restore(region.index, truth.knowledgeOf(original.index, adapter.persistsPending !== false));
  if (world.capabilities.partial && adapter.persistsPending === false) truth.keepOnlyClosed(region.index);
  region.forget();
  takeNewId(world, region);
  region.replica = yield* wait(adapter.load(saved, world.renew(region), undefined));
  if (checkClock(world, region, "load", false, undefined, undefined)) judge(world, region);
  return true;
}

function takeNewId(world: World, region: Region): void {
  const { mail } = world;
  region.earlierIds++;
  region.session++;
  forgetLinks(world, region.index);
  if (!world.hasServer) return;
  // Drop the server's responses to the client's old id, because a new client would never receive them.
  region.firstMessage = mail.count;
  for (let place = mail.inFlightCount - 1; place >= 0; place--)
    if (mail.to[mail.inFlight[place]!] === region.index) mail.takeOut(place);
}

/**
 * Clears the recorded peer versions between a region and all others, in both directions, so that their next deltas
 * start from scratch.
 */
function forgetLinks(world: World, region: number): void {
  const count = world.regions.length;
  for (let other = 0; other < count; other++) {
    forgetPeerVersion(world, region * count + other);
    forgetPeerVersion(world, other * count + region);
  }
}

/**
 * Clears a region's record of one peer's version.
 * @param pair `region * regions.length + peer`
 */
export function forgetPeerVersion(world: World, pair: number): void {
  const { words } = world.truth;
  world.peerVersions.version[pair] = undefined;
  world.peerVersions.sequence[pair] = -1;
  world.peerVersions.known.fill(0, pair * words, (pair + 1) * words);
}

function noteForgotten({ truth, regions, coverage }: World, region: Region): void {
  for (let operation = 0; operation < truth.count; operation++) {
    if (!truth.knows(region.index, operation)) continue;
    if (regions.some((other) => other !== region && truth.knows(other.index, operation))) continue;
    coverage.countSituation(SITUATION.forgotten);
    return;
  }
}

/** Runs garbage collection on one replica, and checks that its value is still correct. */
function* collectGarbage(world: World): Task<boolean> {
  const region = world.regions[world.action.region]!;
  world.collections++;
  if (world.links.cutCount > 0) world.coverage.countSituation(SITUATION.collectedInPartition);
  const before = tombstones(world, region);
  yield* wait(collect(world, region));
  if (tombstones(world, region) < before) world.coverage.countSituation(SITUATION.collectedSome);
  judge(world, region);
  return true;
}

const tombstones = ({ adapter }: World, { replica }: Region): number =>
  assertSynchronous(replica.tombstones?.(), "tombstones", adapter) ?? 0;

/** Calls a replica's `collect()` with the latest version that it has received from each region. */
export function collect(world: World, region: Region): Awaitable<unknown> {
  const { regions } = world;
  const versions = regions.map((_, peer) =>
    peer === region.index
      ? assertSynchronous(region.replica.version?.(), "version", world.adapter)
      : world.peerVersions.version[region.index * regions.length + peer],
  );
  return region.replica.collect!({
    regions: regions.map(({ id }) => id),
    versions,
    reachable: regions.map(({ index }) => world.reaches(region.index, index)),
  });
}

/** Returns the event kinds to generate for this adapter, given its methods and its declared network guarantees. */
export function possibleKinds(world: World, withCopies = false): ReadonlySet<EventKind> {
  const { regions, hasServer } = world;
  const { survivesLoss, survivesDuplicates, sendsState, collects, causal, fifo, restores } = world.capabilities;
  const impossible: Readonly<Partial<Record<EventKind, boolean>>> = {
    // Do not drop messages if the CRDT requires reliable delivery.
    lose: !survivesLoss,
    again: !survivesDuplicates,
    // Do not wipe a replica if the CRDT only broadcasts operations, because an empty replica could never catch up.
    amnesia: !sendsState,
    collect: !collects,
    // Forwarding needs a third peer, and would break causal or FIFO order by overtaking the sender's other messages.
    forward: causal || fifo || hasServer || regions.length < 3,
    backup: !restores,
    restore: !restores,
    copy: !withCopies || !sendsState,
  };
  return new Set(EVENT_KINDS.filter((kind) => !impossible[kind]));
}
