// Finds a leak of plain memory, such as a map that gains an entry in each call. V8's sampling profiler reports which of
// the objects that were allocated since its start are still alive, and which functions allocated them.
import type { HeapProfiler, Runtime } from "node:inspector";
import { Session } from "node:inspector/promises";
import { collectGarbage } from "../../core/garbage.ts";
import { toFilePath } from "../../core/stack-trace.ts";
import type { Leak } from "../../results/leak-schema.ts";
import { sum } from "../../statistics/sums.ts";
import { findPackageOfFile, isHoldfastFile, mapToOriginalSourceLocation } from "../../traffic/places/places.ts";
import type { DirectCalls } from "../virtual/direct-calls.ts";
import type { Census } from "./census.ts";
import type { Step } from "./steps.ts";

const WARM_UP_CALLS = 100;
/** The heap is read after this many calls in all. A cache passes if it is full after about half of them. */
const READ_AFTER_CALLS = [1_000, 2_000, 4_000, 8_000, 16_000];
/** An entry of a set takes more than this. A healthy lock keeps about 20 kB in all, mostly as compiled code. */
const MIN_BYTES_PER_CALL = 16;
/** A leak grows by more than this factor whenever the calls double. An array grows in steps of 1.5. */
const MIN_FACTOR = 1.3;
/** From this size on, further calls might fill the process. */
const MAX_BYTES = 300e6;
const SAMPLE_EVERY_BYTES = 2_048;

interface Allocation {
  /** The innermost function of the user's own, or else of a library. */
  place: string;
  bytes: number;
}

/** @param steps the kinds of call that the lock can take */
export async function findHeapLeak(census: Census, steps: readonly Step[]): Promise<Leak[]> {
  await repeatInTurn(census.calls, steps, WARM_UP_CALLS);
  const session = new Session();
  session.connect();
  try {
    await session.post("HeapProfiler.startSampling", { samplingInterval: SAMPLE_EVERY_BYTES });
    return await watchAllocations(census, steps, session);
  } finally {
    session.disconnect();
  }
}

async function watchAllocations(census: Census, steps: readonly Step[], session: Session): Promise<Leak[]> {
  const buffersBytes = process.memoryUsage().arrayBuffers;
  const levelsBytes: number[] = [];
  let calls = 0;
  for (const goal of READ_AFTER_CALLS) {
    calls += await repeatInTurn(census.calls, steps, goal - calls);
    await census.count(() => repeatInTurn(census.calls, steps, 0));
    // Most locks end at the first reading, so only the later ones pay for more collections.
    const bytes = sumBytes(await listSurvivors(census.calls, session, levelsBytes.length === 0 ? 2 : 8));
    if (bytes < MIN_BYTES_PER_CALL * calls || bytes < MIN_FACTOR * (levelsBytes.at(-1) ?? 0)) return [];
    levelsBytes.push(bytes);
    if (levelsBytes.length > 2 && bytes + process.memoryUsage().arrayBuffers > MAX_BYTES) break;
  }
  // V8 shares equal strings among maps, so a key in the simulated Redis can keep alive a string that the lock made.
  census.stored.deleteAll();
  const alive = await listSurvivors(census.calls, session, 2);
  if (sumBytes(alive) < MIN_BYTES_PER_CALL * calls) return [];
  // The profiler sees a buffer's handle, but not its content.
  const grewBy = sumBytes(alive) + Math.max(0, process.memoryUsage().arrayBuffers - buffersBytes);
  const place = findMainPlace(alive);
  return [{ resource: "heap", what: "heap", kind: "mixed", perCall: grewBy / calls, grewBy, calls, place }];
}

/** Takes each step in turn, until at least this many calls are made. Resolves with their number. */
async function repeatInTurn(calls: DirectCalls, steps: readonly Step[], count: number): Promise<number> {
  let done = 0;
  do {
    for (const step of steps) {
      calls.beginStep();
      done += Math.max(1, await step(calls));
    }
  } while (done < count);
  return done;
}

/**
 * Lists the lock's allocations that survive garbage collection.
 * @param turns of the real event loop. Weak references and finalizers let go of their objects only between two of
 * them. On Node 26, the signals of `AbortSignal.any` need four.
 */
async function listSurvivors(calls: DirectCalls, session: Session, turns: number): Promise<Allocation[]> {
  for (const { model } of calls.servers) model.dropExpired();
  for (let turn = 0; turn < turns; turn += 1) {
    await calls.world.time.awaitRealWork(Promise.resolve());
    collectGarbage();
  }
  return listAllocations((await session.post("HeapProfiler.getSamplingProfile")).profile.head, undefined);
}

const sumBytes = (allocations: readonly Allocation[]): number => sum(allocations, ({ bytes }) => bytes);

function findMainPlace(allocations: readonly Allocation[]): string | undefined {
  const byPlace = Map.groupBy(allocations, ({ place }) => place);
  return [...byPlace].sort(([, a], [, b]) => sumBytes(b) - sumBytes(a))[0]?.[0];
}

/** Lists what the lock's code has allocated. */
function listAllocations(node: HeapProfiler.SamplingHeapProfileNode, outerPlace: string | undefined): Allocation[] {
  const place = placeWithin(node.callFrame, outerPlace);
  const own = place === undefined ? [] : [{ place, bytes: node.selfSize }];
  return [...own, ...node.children.flatMap((child) => listAllocations(child, place))];
}

/** The simulation shares the heap. Its own allocations do not count, even if the lock called its functions. */
function placeWithin(
  { url, lineNumber, columnNumber }: Runtime.CallFrame,
  outer: string | undefined,
): string | undefined {
  if (!/^(file:|\/)/.test(url)) return outer;
  if (isHoldfastFile(url)) return undefined;
  if (outer !== undefined && findPackageOfFile(url) !== undefined) return outer;
  return mapToOriginalSourceLocation(toFilePath(url), lineNumber + 1, columnNumber + 1);
}
