// The final exchange: the fault-free sync that ends each CRDT schedule. All faults are healed, and the replicas
// exchange messages until each should have every operation. They must then agree with each other and with the reference
// model. Some schedules also check the merge laws, that a second round changes nothing, and that garbage collection
// removes tombstones.

import type { Awaitable } from "../../contracts/crdt-adapter.ts";
import { END_ORACLES, LAW_ORACLES } from "../oracles/end-oracles.ts";
import { judgeInterleaving } from "../oracles/judge-lists.ts";
import { judge } from "../oracles/judge-values.ts";
import type { EndFacts, EndReplica } from "../oracles/oracle.ts";
import { ReplicaCopies } from "../oracles/replica-copies.ts";
import { unexpectedKey } from "../oracles/views.ts";
import { isPromise, runTask, type Task, wait } from "../task.ts";
import { fingerprint, same, show } from "../values.ts";
import { collect, forgetPeerVersion } from "./events.ts";
import { detectValueChange } from "./evidence.ts";
import { HEARTBEAT } from "./heartbeat.ts";
import { broadcast, canArrive, isUnchanged, receiveMessage, sendMessage } from "./messages.ts";
import type { Region } from "./region.ts";
import { assertSynchronous } from "./replica.ts";
import { MAX_LATE_ROUNDS, maxPaginatedRounds, SERVER_ROUNDS, type World } from "./world.ts";

/**
 * Selects the schedules that sync a second time at the end, to check that a repeated sync changes nothing: those whose
 * random `finishBits` are below this value. That is one in 16 random schedules, and all exhaustive ones. Schedules with
 * the slow checks always sync twice. The check is sampled because it takes a fifth of the time, and rarely finds a bug.
 */
const SECOND_ROUND_BELOW = 2 ** 12;

/**
 * Ends a schedule: heals partitions, synchronizes the clocks, has each replica merge the others' states in a different
 * order, and checks the result. Some schedules then sync again and collect garbage.
 */
export function* finish(world: World, stepTierOnly: boolean, skipsExchange: boolean): Task<void> {
  for (const region of world.regions) region.view ??= assertSynchronous(region.replica.value(), "value", world.adapter);
  heal(world);
  synchronizeClocks(world);
  if (!world.capabilities.survivesLoss) yield* deliverAllInFlight(world);
  if (world.failure !== undefined) return;
  if (!stepTierOnly && !judgeEnd(world, "before the exchange")) return;
  if ((world.checks.deep && !(yield* judgeLaws(world))) || skipsExchange) return;
  yield* exchange(world, 1);
  if (world.hasServer || world.capabilities.buffered) yield* exchangeUntilAllKnow(world);
  if (world.failure !== undefined || !(judgeResult(world) || (yield* checkFinalState(world)))) return;
  if (world.initialValueHash !== undefined) detectValueChange(world, world.regions[world.action.author]!);
  if (
    stepTierOnly ||
    !judgeUnexpectedKeys(world) ||
    !judgeInterleaving(world) ||
    (world.adapter.oracles !== undefined && !(yield* runCustomOracles(world)))
  )
    return;
  if (!world.checks.deep && world.finishBits >= SECOND_ROUND_BELOW) return;
  snapshotReplicas(world);
  yield* exchange(world, 2);
  if (world.failure !== undefined || !(judgeChanges(world) || (yield* judgeChangesWhenIdle(world))) || !judgeAll(world))
    return;
  if (
    world.checks.deep &&
    world.capabilities.collects &&
    world.capabilities.countsTombstones &&
    !world.capabilities.writesLate
  )
    yield* collectAll(world);
}

const judgeResult = (world: World): boolean => judgeAll(world) && judgeEnd(world, "after the exchange");

/**
 * After a failed check, keeps syncing until nothing changes, and checks again. Correct CRDTs can need extra rounds, if
 * a merge itself writes or a server paginates.
 */
function* checkFinalState(world: World): Task<boolean> {
  if (!world.capabilities.sendsState) return false;
  world.finalExchange.wasProlonged = true;
  world.failure = undefined;
  yield* exchangeUntilIdle(world);
  for (const region of world.regions) region.invalidateChecks();
  return world.failure === undefined && judgeResult(world);
}

/**
 * Called if a second sync at the end of a schedule still changed a replica. Keeps syncing, and fails only if the
 * changes never stop or end in a wrong value. Returns false on a failure.
 */
function* judgeChangesWhenIdle(world: World): Task<boolean> {
  if (!(yield* checkFinalState(world))) return false;
  snapshotReplicas(world);
  yield* exchange(world, 2);
  return world.failure === undefined && judgeChanges(world);
}

function heal(world: World): void {
  world.links.healAll();
}

/**
 * Sets every wall clock to the greatest timestamp that any replica may hold, so that a correct CRDT does not reject the
 * final messages for clock drift.
 */
function synchronizeClocks({ regions, adapter, latestMs }: World): void {
  let greatestMs = -1;
  if (adapter.hlc !== undefined) for (const { stampL } of regions) greatestMs = Math.max(greatestMs, stampL);
  for (const { clock } of regions) clock.ms = greatestMs < 0 ? latestMs : greatestMs;
}

/**
 * How far the clocks advance between final exchange rounds with a server that persists asynchronously, because it may
 * flush only after a delay.
 */
const LATE_ROUND_MS = 60_000;

/**
 * The minimum sync rounds for a server that persists asynchronously: one extra round to flush, and one to acknowledge.
 */
const MIN_LATE_ROUNDS = SERVER_ROUNDS + 2;

function needsLateRound({ regions, capabilities }: World, round: number): boolean {
  const { writesLate } = capabilities;
  if (!writesLate || round >= MAX_LATE_ROUNDS) return false;
  for (const region of regions) region.view = region.replica.value();
  return round < MIN_LATE_ROUNDS || !isAllEqual(regions);
}

function merge(world: World, region: Region, message: number): Awaitable<void> {
  const { action } = world;
  const { hooks: finalExchangeHooks } = world.finalExchange;
  action.region = region.index;
  return finalExchangeHooks === undefined
    ? receiveMessage(world, region, message)
    : runTask(finalExchangeHooks.merge(region, message));
}

/**
 * Runs the extra sync rounds needed with a server or with causal buffering. A buffered operation may be applied only
 * during the final exchange, and needs another round to spread if its author has lost its data.
 */
function* exchangeUntilAllKnow(world: World): Task<void> {
  for (let round = 1; world.hasServer && round < SERVER_ROUNDS && world.failure === undefined; round++) {
    world.finalExchange.isServerComplete = true;
    yield* exchange(world, 1);
  }
  for (let round = SERVER_ROUNDS; world.failure === undefined && needsLateRound(world, round); round++) {
    for (const { clock } of world.regions) clock.ms += LATE_ROUND_MS;
    yield* exchange(world, 1);
  }
  if (world.capabilities.sendsInParts) yield* exchangeUntilIdle(world);
  if (!world.capabilities.buffered || !world.capabilities.sendsState) return;
  for (let more = world.regions.length - 1; more > 0 && world.failure === undefined; more--) {
    if (world.truth.isKnownAlike()) return;
    yield* exchange(world, 1);
  }
}

/**
 * Syncs until a round repeats an earlier one. With a server, messages are compared as well as values: a paginated sync
 * makes progress even if one page holds only overwritten writes. Peer messages are ignored, because their timestamps
 * may differ forever.
 */
function* exchangeUntilIdle(world: World): Task<void> {
  const { mail, truth, regions, hasServer } = world;
  const seen = new Set<number>();
  for (let round = 0; round < maxPaginatedRounds(truth.count) && world.failure === undefined; round++) {
    const first = mail.count;
    yield* exchange(world, 1);
    const outcome = fingerprint([
      hasServer && mail.payload.slice(first, mail.count),
      regions.map(({ replica }) => replica.value()),
    ]);
    if (seen.has(outcome)) return;
    seen.add(outcome);
  }
}

function judgeAll(world: World): boolean {
  // Invalidate the cached check results, because `needsLateRound` updated each `region.view` without checking it.
  if (world.capabilities.writesLate) for (const region of world.regions) region.invalidateChecks();
  const { regions, truth } = world;
  const { immutable, hasGaps } = world.capabilities;
  const { deep } = world.checks;
  const first = regions[0]!;
  // Fast path: a replica with the same operations and value as the first needs no check of its own. Sharing the value
  // object also speeds up the convergence check.
  const isAlike = immutable && !hasGaps && !deep && truth.isKnownAlike();
  for (let index = 0; index < regions.length; index++) {
    const region = regions[index]!;
    if (isAlike && index > 0 && same(region.replica.value(), first.view)) region.view = first.view;
    else if (!judge(world, region)) return false;
  }
  return true;
}

/** Rereads each replica's value, and checks that the second round of the final exchange changed nothing. */
function judgeChanges(world: World): boolean {
  for (const region of world.regions) region.view = region.replica.value();
  return judgeEnd(world, "after the second round");
}

/**
 * Checks that no keyed field contains a key that the schedule never used. Only the first replica is inspected, because
 * all replicas are already known to agree.
 */
function judgeUnexpectedKeys(world: World): boolean {
  const { view } = world.regions[0]!;
  for (const { name, groups } of world.pool.fields) {
    if (groups[0]?.keyed !== true) continue;
    const strange = unexpectedKey((view as Record<string, unknown>)[name], groups, world);
    if (strange === undefined) continue;
    world.fail("RESURRECTED", 0, `${name} shows no key that was never written`, `the key ${show(strange)}`, name);
    return false;
  }
  return true;
}

function snapshotReplicas({ regions, adapter, finalExchange }: World): void {
  const { valuesBefore, statesBefore } = finalExchange;
  for (const { index, view, replica } of regions) {
    valuesBefore[index] = view;
    statesBefore[index] = assertSynchronous(replica.state?.(), "state", adapter);
  }
}

function judgeEnd(world: World, moment: EndFacts["moment"]): boolean {
  if (passesQuickCheck(world, moment)) return true;
  const facts: EndFacts = { moment, replicas: world.regions.map(({ index }) => endReplica(world, index)) };
  for (const oracle of END_ORACLES) {
    const finding = oracle.judge(facts);
    if (finding === undefined) continue;
    world.fail(oracle.name, finding.region, finding.expected, finding.actual, finding.about);
    world.failure!.comparedWith = finding.comparedWith;
    return false;
  }
  return true;
}

/**
 * A fast path for the end-of-schedule checks: true if the replicas clearly pass, so that the checks' input need not be
 * built.
 */
function passesQuickCheck(world: World, moment: EndFacts["moment"]): boolean {
  if (moment === "before the exchange")
    return !world.capabilities.usesVersions || !differsAtEqualVersions(world.regions);
  if (moment === "after the exchange") return isAllEqual(world.regions);
  return moment === "after the second round" && isNothingNew(world);
}

function isAllEqual(regions: World["regions"]): boolean {
  const first = regions[0]!.view;
  for (let index = 1; index < regions.length; index++) {
    const { view } = regions[index]!;
    if (view !== first && !same(view, first)) return false;
  }
  return true;
}

function isNothingNew({ regions, finalExchange }: World): boolean {
  const { valuesBefore, statesBefore } = finalExchange;
  for (let index = 0; index < regions.length; index++) {
    const { view, replica } = regions[index]!;
    if (view !== valuesBefore[index] && !same(view, valuesBefore[index])) return false;
    const state = replica.state?.();
    if (state !== statesBefore[index] && !same(state, statesBefore[index])) return false;
  }
  return true;
}

/** Whether two replicas have equal versions but show different values. */
function differsAtEqualVersions(regions: World["regions"]): boolean {
  for (let one = 0; one < regions.length; one++) {
    const { view, replica } = regions[one]!;
    for (let other = one + 1; other < regions.length; other++) {
      const peer = regions[other]!;
      if (view !== peer.view && same(replica.version?.(), peer.replica.version?.()) && !same(view, peer.view))
        return true;
    }
  }
  return false;
}

function endReplica({ regions, adapter, finalExchange, capabilities }: World, index: number): EndReplica {
  const { valuesBefore, statesBefore } = finalExchange;
  const { writesLate } = capabilities;
  const { id, view, replica } = regions[index]!;
  return {
    id,
    value: view,
    valueBefore: valuesBefore[index],
    // If the server persists asynchronously, ignore state changes and the server's version. States keep changing while
    // it flushes, and its version may cover only flushed data.
    state: writesLate ? statesBefore[index] : replica.state?.(),
    stateBefore: statesBefore[index],
    version: writesLate && index === 0 ? undefined : replica.version?.(),
    tombstones: assertSynchronous(replica.tombstones?.(), "tombstones", adapter),
  };
}

function* judgeLaws(world: World): Task<boolean> {
  const copies = new ReplicaCopies(world, world.checks.allOracles);
  for (const law of LAW_ORACLES) {
    // With a server, check only save and reload. The other laws merge arbitrary pairs of replicas, but clients never
    // merge with each other.
    if (world.hasServer && law.name !== "LIVE-RELOAD") continue;
    world.heartbeat[HEARTBEAT.progress]!++;
    const finding = yield* law.judge(copies);
    if (finding === undefined) continue;
    world.fail(law.name, finding.region, finding.expected, finding.actual, finding.about);
    return false;
  }
  return true;
}

function* runCustomOracles(world: World): Task<boolean> {
  for (const oracle of world.adapter.oracles ?? []) {
    if (oracle.tier !== "end") continue;
    const wrong = yield* wait(oracle.check(world.buildOracleFacts(undefined)));
    if (wrong === undefined) continue;
    world.fail(oracle.name, 0, oracle.summary, wrong);
    return false;
  }
  return true;
}

function* collectAll(world: World): Task<void> {
  for (const region of world.regions) {
    yield* wait(collect(world, region));
    world.finalExchange.hooks?.collected(region);
    if (!judge(world, region)) return;
  }
  world.coverage.count("collections");
  judgeEnd(world, "after the collection");
}

/**
 * Runs one round of the final exchange. All regions export their messages first, and then each receives them in a
 * different order. Rejected messages are retried last.
 */
function* exchange(world: World, round: 1 | 2): Task<void> {
  const { mail, regions } = world;
  world.checks.judgesEachMessage = false;
  if (world.capabilities.sendsState) {
    mail.inFlightCount = 0;
    const encoding =
      world.capabilities.stateEncodings[round === 1 ? world.finishBits % world.capabilities.stateEncodings.length : 0]!;
    // Hash the messages as they are sent, but check them for mutation only once, at the end of the first round.
    world.checks.checksFingerprints = world.checks.deep && round === 1;
    world.peerVersions.areSent = needsVersions(world, round);
    const first = mail.count;
    yield* makeFinalMessages(world, encoding);
    const end = mail.count;
    world.checks.checksFingerprints = false;
    yield* deliverFinalMessages(world, encoding);
    if (world.failure === undefined) requireAll(world);
    if (!world.checks.deep || round === 2) return;
    for (let message = first; message < end && world.failure === undefined; message++) {
      isUnchanged(world, message, mail.from[message]!);
    }
    return;
  }
  for (const region of regions) yield* broadcastRemaining(world, region, round);
  yield* deliverAllInFlight(world);
}

/**
 * Whether this round of the final exchange must track each peer's version. Deltas in the second round and garbage
 * collection need those versions.
 */
function needsVersions({ capabilities, checks }: World, round: 1 | 2): boolean {
  const { encodings, stateEncodings, collects } = capabilities;
  const { deep } = checks;
  const isDelta = encodings[stateEncodings[0]!]!.kind === "delta";
  return (round === 1 && isDelta) || (collects && deep);
}

/**
 * Exports the messages of the final exchange: one per pair of regions, or one per sender if all peers can share its
 * full state.
 */
function* makeFinalMessages(world: World, encoding: number): Task<void> {
  const { regions } = world;
  const { messages: finalMessages } = world.finalExchange;
  const { encodings } = world.capabilities;
  const count = regions.length;
  const isFull = encodings[encoding]!.kind === "full";
  // Peers can share one full-state message, but a server exports a separate response for each client.
  const forAll = isFull && !world.hasServer;
  for (const region of regions) {
    world.action.region = region.index;
    let message = -1;
    for (let step = 1; step < count; step++) {
      const to = (region.index + step) % count;
      if (!world.isLinked(region.index, to)) {
        finalMessages[region.index * count + to] = -1;
        continue;
      }
      if (message < 0 || !forAll) {
        const sent = sendMessage(world, region, to, encoding, false);
        message = isPromise(sent) ? yield* wait(sent) : sent;
      }
      if (message < 0 && !isFull && lacksDelta(world, region.index, to))
        message = yield* wait(sendFullState(world, region, to));
      finalMessages[region.index * count + to] = message;
    }
  }
}

/**
 * Whether a sender may legitimately export no delta, because the receiver's version includes operations that the sender
 * has never seen. In any other case, sending nothing is reported as divergence.
 */
function lacksDelta({ truth, regions, peerVersions }: World, from: number, to: number): boolean {
  const { known: peerKnown } = peerVersions;
  const pair = from * regions.length + to;
  return !truth.covers(from, peerKnown, pair * truth.words) && !truth.covers(to, truth.known, from * truth.words);
}

/**
 * Sends a region's entire state, in a full-state encoding if there is one, and otherwise as a delta from an empty
 * version.
 */
function sendFullState(world: World, from: Region, to: number): Awaitable<number> {
  const { regions } = world;
  const { encodings, stateEncodings } = world.capabilities;
  const full = encodings.findIndex(({ kind }) => kind === "full");
  if (full >= 0) return sendMessage(world, from, to, full, false);
  forgetPeerVersion(world, from.index * regions.length + to);
  return sendMessage(world, from, to, stateEncodings[0]!, false);
}

function* deliverFinalMessages(world: World, encoding: number): Task<void> {
  const { regions } = world;
  const { messages: finalMessages } = world.finalExchange;
  const count = regions.length;
  const bits = world.finishBits >>> 4;
  for (let to = 0; to < count; to++) {
    const region = regions[to]!;
    const start = (bits + to * (1 + (bits >>> 3))) % count;
    const step = (bits >>> (to % 8)) % 2 === 0 ? 1 : count - 1;
    let refused = 0;
    for (let turn = 0; turn < count; turn++) {
      const from = (start + turn * step) % count;
      const message = from === to ? -1 : finalMessages[from * count + to]!;
      if (message < 0) continue;
      const answer = merge(world, region, message);
      if (isPromise(answer)) yield answer;
      if (world.failure !== undefined) return;
      if (world.action.refusal !== undefined) refused++;
      else finalMessages[from * count + to] = -1;
    }
    for (let turn = 1; turn < count && refused > 0; turn++) refused = yield* retryRefusedMessages(world, region);
    if (refused > 0 && world.capabilities.encodings[encoding]!.kind === "delta")
      yield* fallBackToFullStates(world, region);
    if (world.failure !== undefined) return;
  }
}

function* retryRefusedMessages(world: World, region: Region): Task<number> {
  const { regions } = world;
  const { messages: finalMessages } = world.finalExchange;
  const count = regions.length;
  let refused = 0;
  for (let from = 0; from < count; from++) {
    const message = from === region.index ? -1 : finalMessages[from * count + region.index]!;
    if (message < 0) continue;
    yield* wait(merge(world, region, message));
    if (world.failure !== undefined) return 0;
    if (world.action.refusal === undefined) finalMessages[from * count + region.index] = -1;
    else {
      refused++;
      world.finalExchange.refusals[from * count + region.index] = world.action.refusal;
    }
  }
  return refused;
}

/** Falls back to sending the full state for each delta that this region rejected, as a real sync protocol would. */
function* fallBackToFullStates(world: World, region: Region): Task<void> {
  const { regions } = world;
  const { messages: finalMessages } = world.finalExchange;
  const count = regions.length;
  for (let from = 0; from < count; from++) {
    if (from === region.index || finalMessages[from * count + region.index]! < 0) continue;
    const message = yield* wait(sendFullState(world, regions[from]!, region.index));
    if (message < 0) continue;
    yield* wait(merge(world, region, message));
    if (world.failure !== undefined) return;
    if (world.action.refusal === undefined) finalMessages[from * count + region.index] = -1;
  }
}

function requireAll(world: World): void {
  const { regions } = world;
  const { messages: finalMessages } = world.finalExchange;
  const count = regions.length;
  for (let pair = 0; pair < count * count; pair++) {
    const message = finalMessages[pair]!;
    const from = Math.floor(pair / count);
    if (from === pair % count || message < 0) continue;
    const { id } = regions[pair % count]!;
    const sender = regions[from]!.id;
    const code = world.finalExchange.refusals[pair];
    world.fail("REFUSED", pair % count, `${id} takes what ${sender} sends`, `${id} refuses it: ${code}`);
    return;
  }
}

function* broadcastRemaining(world: World, region: Region, round: 1 | 2): Task<void> {
  const encoding = world.capabilities.encodings.findIndex(({ kind }) => kind === "operations");
  const again = world.capabilities.survivesDuplicates && (round === 2 || world.capabilities.survivesLoss);
  const first = again ? 0 : region.broadcast;
  if (first < region.ownCount) yield* broadcast(world, region, encoding, first, region.ownCount, false);
  region.broadcast = region.ownCount;
}

/** Delivers messages until none is in flight. */
function* deliverAllInFlight(world: World): Task<void> {
  const { mail } = world;
  yield* deliverWhatCanArrive(world);
  if (world.failure !== undefined || mail.inFlightCount === 0 || world.capabilities.sendsState) return;
  if (world.capabilities.causal && world.capabilities.survivesDuplicates) yield* sendOneByOne(world);
  if (mail.inFlightCount > 0 && world.failure === undefined) yield* requireDelivered(world);
}

function* deliverWhatCanArrive(world: World): Task<void> {
  const { mail, regions } = world;
  for (let progress = true; progress;) {
    progress = false;
    for (let turn = mail.inFlightCount - 1; turn >= 0; turn--) {
      // A random bit of the schedule decides whether messages are delivered oldest first or newest first.
      const place = world.finishBits % 2 === 0 ? mail.inFlightCount - 1 - turn : turn;
      if (place < 0 || place >= mail.inFlightCount) continue;
      const message = mail.inFlight[place]!;
      if (!canArrive(world, message)) continue;
      yield* wait(merge(world, regions[mail.to[message]!]!, message));
      if (world.failure !== undefined) return;
      if (world.action.refusal !== undefined) continue;
      mail.takeOut(place);
      progress = true;
    }
  }
}

/**
 * Rebroadcasts every operation as a separate message. Under causal delivery, two batches can deadlock if each contains
 * a dependency of the other.
 */
function* sendOneByOne(world: World): Task<void> {
  const { mail, regions } = world;
  const encoding = world.capabilities.encodings.findIndex(({ kind }) => kind === "operations");
  while (mail.inFlightCount > 0) mail.takeOut(0);
  for (const region of regions) {
    for (let at = 0; at < region.ownCount; at++) yield* broadcast(world, region, encoding, at, at + 1, false);
  }
  yield* deliverWhatCanArrive(world);
}

function* requireDelivered(world: World): Task<void> {
  const { mail, regions } = world;
  const message = mail.inFlight[0]!;
  const region = regions[mail.to[message]!]!;
  const expected = `${region.id} takes message ${message} of ${regions[mail.from[message]!]!.id}`;
  const isRefused = canArrive(world, message);
  // Deliver the rejected message once more, to get the error code for the report.
  if (isRefused) yield* wait(merge(world, region, message));
  const actual = isRefused
    ? `${region.id} refuses it: ${world.action.refusal}`
    : "it waits for a message that is never sent";
  world.fail("REFUSED", region.index, expected, actual);
}
