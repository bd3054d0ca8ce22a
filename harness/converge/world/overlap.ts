// With `--overlap`, a replica receives a message while another of its calls is still under way.
import { setImmediate } from "node:timers/promises";
import type { Awaitable } from "../../contracts/crdt-adapter.ts";
import type { OperationKind } from "../../contracts/crdt-fields.ts";
import { toDriftRefusal } from "../oracles/clock-oracles.ts";
import { type Task, wait } from "../task.ts";
import { canArrive, handleReceiveResult, placeInFlight } from "./messages.ts";
import type { Region } from "./region.ts";
import { withOverrides } from "./replica.ts";
import type { Overlap, World } from "./world.ts";

const MICROTASKS = 3;
const TURNS: readonly number[] = [0, 0, 0, 1, 2, 3, 4, 5];

/**
 * The operation kinds that may race with a message delivery. List operations are excluded, because the message could
 * shift their index.
 */
const KINDS: ReadonlySet<OperationKind> = new Set(["set", "delete", "add", "remove", "increment", "reset"]);

/**
 * Half of the time, selects a message to deliver concurrently with the current operation or delivery.
 * @param bits a random byte
 */
export function chooseOverlap(world: World, event: "operation" | "deliver", bits: number): void {
  const { action, mail } = world;
  const message =
    bits < 128 ? mail.inFlight.subarray(0, mail.inFlightCount).findLast(canOverlap(world, event)) : undefined;
  action.overlap =
    message === undefined ? undefined : { message, isFirst: (bits & 8) === 0, turns: TURNS[bits >>> 4]! };
}

/**
 * Returns a predicate for the messages that may race with the current event on the same replica. Two messages from one
 * sender may not, because their order could matter and would be unknown.
 */
export const canOverlap =
  (world: World, event: "operation" | "deliver") =>
  (message: number): boolean => {
    const { action, mail, pool } = world;
    if (placeInFlight(world, message) < 0 || !canArrive(world, message)) return false;
    if (event === "operation")
      return mail.to[message] === action.region && KINDS.has(action.operation!.kind) && !pool.hasUndo;
    return mail.to[message] === mail.to[action.message] && mail.from[message] !== mail.from[action.message];
  };

/**
 * Runs an event concurrently with a message delivery on the same replica. Either may take effect first, so the
 * reference model treats the message as possibly received during the event, and as received afterwards.
 */
export function* performOverlapped(
  world: World,
  region: Region,
  perform: (world: World) => Awaitable<boolean>,
): Task<boolean> {
  const { action, mail, truth, adapter } = world;
  const overlap = action.overlap!;
  const { message } = overlap;
  const { replica } = region;
  const remote = yield* wait(adapter.hlc?.messageStamp(mail.payload[message]));
  const receive = async () => {
    try {
      return await replica.receive(mail.payload[message]);
    } catch (error) {
      return toDriftRefusal(error, world, region, remote);
    }
  };
  let refusal: string | undefined;
  const beside = async <Answer>(call: () => Awaitable<Answer>): Promise<Answer> => {
    const [own, other] = await runBoth(async () => await call(), receive, overlap);
    await replica.readAgain?.();
    if (other.status === "rejected") throw other.reason;
    refusal = other.value;
    if (own.status === "rejected") throw own.reason;
    return own.value;
  };
  for (let word = 0; word < truth.words; word++)
    truth.possible[region.index * truth.words + word]! |= mail.knowledge[message * truth.words + word]!;
  region.invalidateChecks();
  region.replica = withOverrides(replica, {
    apply: (operation: Parameters<typeof replica.apply>[0]) => beside(() => replica.apply(operation)),
    receive: (payload: unknown) => beside(() => replica.receive(payload)),
  });
  world.checks.isOverlapping = true;
  try {
    const did = yield* wait(perform(world));
    if (!did || world.failure !== undefined) return did;
    const ofEvent = action.refusal;
    handleReceiveResult(refusal, world, region, message, remote, undefined);
    if (refusal === undefined) mail.takeOut(placeInFlight(world, message));
    action.refusal = ofEvent;
    return true;
  } finally {
    world.checks.isOverlapping = false;
    region.replica = replica;
  }
}

/**
 * Runs two calls concurrently, with a delay of `turns` between their starts (see `Overlap`). Waits for both even if one
 * fails, so that neither is still running during the next event.
 */
function runBoth<Own, Other>(own: () => Promise<Own>, other: () => Promise<Other>, { isFirst, turns }: Overlap) {
  const later = async <Answer>(call: () => Promise<Answer>): Promise<Answer> => {
    if (turns > MICROTASKS) for (let turn = MICROTASKS; turn < turns; turn++) await setImmediate();
    else for (let turn = 0; turn < turns; turn++) await undefined;
    return await call();
  };
  if (!isFirst) return Promise.allSettled([own(), later(other)]);
  const first = other();
  return Promise.allSettled([later(own), first]);
}
