// The replayable steps that are specific to `defineReplicas` applications. Clock, link and restart steps are in
// world/recorded-steps.ts.
import { z } from "zod";
import { REGION_IDS } from "../world/region.ts";
import { listShorterAbsences } from "./absence-length.ts";

const region = z.enum(REGION_IDS as [string, ...string[]]);
const wholeNumber = z.int().nonnegative();

/** A step's id. Unlike its index, the id stays the same when a failing schedule is minimized by removing steps. */
const id = z.int().positive();

/** One random argument that an action received. A replay looks the item up by `name`, and falls back to `index`. */
const recordedChoiceSchema = z.strictObject({
  index: wholeNumber.optional(),
  name: z.string().optional(),
  fresh: z.string().optional(),
});

/**
 * A sync or message delivery that races with a step on the same replica. `turns` is the delay between their starts (see
 * MAX_MICROTASK_DELAY).
 */
const concurrentCallSchema = z.strictObject({
  call: z.enum(["receive", "sync"]),
  isFirst: z.boolean(),
  turns: wholeNumber.max(100),
});
const beside = concurrentCallSchema.optional();

/**
 * Describes a second call that races with a message handler. It starts after the handler has awaited `timers` timers,
 * and may deliver the same message again.
 */
const callDuringDeliverySchema = concurrentCallSchema.extend({
  call: z.enum(["receive", "sync", "repeat"]),
  timers: wholeNumber.max(100).optional(),
});

/**
 * Identifies a message for replay: by sender, receiver, the step that sent it, and its position among that step's
 * messages on the link.
 */
const messageIdFields = { region, to: region, sentIn: wholeNumber, nth: wholeNumber };

/**
 * How many short timers a step fires. Default: all of them. A call that waits for an unfired timer stays pending, and
 * races with later steps.
 */
const maxTimers = wholeNumber.max(100).optional();

export const appStepSchemas = [
  // Runs one of the user's actions. `picks` holds its recorded random arguments, and `seed` generates any others.
  z.strictObject({
    event: z.literal("action"),
    id,
    region,
    name: z.string(),
    seed: wholeNumber,
    picks: z.array(recordedChoiceSchema),
    beside,
    maxTimers,
  }),
  // Starts a sync between two replicas, and delivers up to `deliveries` of its messages. The others stay in flight.
  z.strictObject({ event: z.literal("sync"), id, region, to: region, deliveries: wholeNumber, maxTimers }),
  z.strictObject({
    event: z.literal("arrive"),
    id,
    ...messageIdFields,
    beside: callDuringDeliverySchema.optional(),
    maxTimers,
  }),
  z.strictObject({ event: z.literal("repeat"), id, ...messageIdFields, maxTimers }),
  // With `hasGatewayError`, an HTTP client gets a 503 response instead of a network error.
  z.strictObject({
    event: z.literal("drop"),
    id,
    ...messageIdFields,
    maxTimers,
    hasGatewayError: z.boolean().optional(),
  }),
  // A full sync: partitions heal, and all replicas sync until nothing changes. Clock skew remains.
  z.strictObject({ event: z.literal("rest"), id, region }),
  // Lets time pass on all replicas. With `endsAtMessage`, the wait ends as soon as the replica `region` sends a
  // message.
  z.strictObject({
    event: z.literal("wait"),
    id,
    region,
    ms: wholeNumber,
    maxTimers,
    endsAtMessage: z.boolean().optional(),
  }),
  // Takes one replica offline for `ms`, while the others keep syncing. With `hasPunctualDay`, no timers are skipped on
  // the last day, so that daily jobs run.
  z.strictObject({ event: z.literal("absence"), id, region, ms: wholeNumber, hasPunctualDay: z.boolean().optional() }),
  // Runs one action `count` times, without a sync in between. The replica `offline` stays away until the others have
  // synced these changes.
  z.strictObject({
    event: z.literal("backlog"),
    id,
    region,
    name: z.string(),
    count: wholeNumber.max(100_000),
    offline: region.optional(),
  }),
  // The replica runs an action while its clock is `ms` ahead. The clock is then corrected, and the others must sync.
  z.strictObject({ event: z.literal("wrong clock"), id, region, name: z.string(), ms: wholeNumber }),
] as const;

export type AppStep = z.infer<(typeof appStepSchemas)[number]>;
export type ActionStep = Extract<AppStep, { event: "action" }>;
export type AbsenceStep = Extract<AppStep, { event: "absence" }>;
export type BacklogStep = Extract<AppStep, { event: "backlog" }>;
export type WrongClockStep = Extract<AppStep, { event: "wrong clock" }>;
export type MessageId = Pick<Extract<AppStep, { event: "drop" }>, keyof typeof messageIdFields>;
export type RecordedChoice = z.infer<typeof recordedChoiceSchema>;
export type ConcurrentCall = z.infer<typeof concurrentCallSchema>;
export type CallDuringDelivery = z.infer<typeof callDuringDeliverySchema>;

/** The size of a backlog. It exceeds the usual page sizes, of which 1,000 is the largest. */
export const BACKLOG_CHANGES = 1_100;
/** A limit on message deliveries that is high enough for a sync to run to completion. */
export const DELIVER_ALL_MESSAGES = 64;
/**
 * The delay between two racing calls is stored as one number. Up to this value, it is a count of microtasks. This value
 * plus 1 means one `setImmediate`, and each further increment means 1 ms.
 */
export const MAX_MICROTASK_DELAY = 32;
export const WAIT_DURATIONS_MS: readonly number[] = [1, 10, 50, 100, 300, 1_000, 3_000, 10_000, 60_000];

export const makeWaitStep = (stepId: number, ms: number): AppStep => ({
  event: "wait",
  id: stepId,
  region: REGION_IDS[0]!,
  ms,
});

export const makeFullSyncStep = (stepId: number): AppStep => ({ event: "rest", id: stepId, region: REGION_IDS[0]! });

/** Lists simpler variants of a step for the shrinker to try, simplest first. */
export function simplifyAppStep(step: AppStep, actions: readonly string[]): AppStep[] {
  if (step.event === "rest" || step.event === "wrong clock") return [];
  if (step.event === "backlog") return listSmallerBacklogs(step.count).map((count) => ({ ...step, count }));
  if (step.event === "absence") {
    const { hasPunctualDay, ...quick } = step;
    return [...(hasPunctualDay ? [quick] : []), ...listShorterAbsences(step.ms).map((ms) => ({ ...step, ms }))];
  }
  const { maxTimers: limit, ...firingAllTimers } = step;
  return [...(limit === undefined ? [] : [firingAllTimers]), ...listSimplerStepVariants(step, actions)];
}

/**
 * Lists the sizes that the shrinker tries for a backlog, smallest first. Limits are usually round, so it tries one
 * change more.
 */
const listSmallerBacklogs = (count: number): number[] =>
  [0, 10, 20, 25, 50, 100, 200, 250, 500, 1_000].map((limit) => limit + 1).filter((size) => size < count);

function listSimplerStepVariants(
  step: Exclude<AppStep, { event: "rest" | "absence" | "backlog" | "wrong clock" }>,
  actions: readonly string[],
): AppStep[] {
  if (step.event === "wait") return WAIT_DURATIONS_MS.filter((ms) => ms < step.ms).map((ms) => ({ ...step, ms }));
  if (step.event === "sync")
    return step.deliveries < DELIVER_ALL_MESSAGES ? [{ ...step, deliveries: DELIVER_ALL_MESSAGES }] : [];
  if (step.event === "repeat") return [{ ...step, event: "arrive" }];
  if (step.event === "drop") {
    const { hasGatewayError, ...loss } = step;
    return [{ ...loss, event: "arrive" }, ...(hasGatewayError ? [loss] : [])];
  }
  const { beside: second, ...alone } = step;
  const forms: AppStep[] = second ? [alone] : [];
  if (step.event === "arrive") return forms;
  // Try replacing the action with each one that is defined before it. If the test still fails, the failure does not
  // depend on this action.
  for (const name of actions.slice(0, actions.indexOf(step.name))) forms.push({ ...step, name });
  for (const [at, { index = 0 }] of step.picks.entries()) {
    for (const less of index > 0 ? [0, Math.floor(index / 2)] : [])
      forms.push({ ...step, picks: step.picks.with(at, { index: less }) });
  }
  return forms;
}

/**
 * Lists variants of a step in which its two racing calls run one after the other, so that the shrinker can test whether
 * a failure needs the race. The new steps keep the original's id, and therefore its random numbers.
 */
export function listSequentialVariants(step: AppStep, regions: readonly string[]): AppStep[][] {
  if (!("beside" in step) || step.beside === undefined) return [];
  const { beside: second, ...alone } = step;
  const { id } = step;
  if (alone.event === "arrive" && second.call === "repeat") return [[alone, { ...alone, event: "repeat" }]];
  const own = step.event === "arrive" ? step.to : step.region;
  const peers = regions.filter((peer) => peer !== own);
  // Turn the second of the racing calls into its own step. For a delivery, the message id deliberately matches nothing,
  // so that a replay delivers the oldest pending message.
  const others = peers.map(
    (peer): AppStep =>
      second.call === "sync"
        ? { event: "sync", id, region: own, to: peer, deliveries: 0 }
        : { event: "arrive", id, region: peer, to: own, sentIn: id, nth: 0 },
  );
  const ms = second.turns - MAX_MICROTASK_DELAY - 1;
  const pause: AppStep[] = ms > 0 ? [makeWaitStep(id, ms)] : [];
  return (second.call === "sync" ? others.slice(0, 1) : others).flatMap((other) => [
    [alone, ...pause, other],
    [other, ...pause, alone],
  ]);
}
