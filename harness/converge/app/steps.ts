// The replayable steps that are specific to `defineReplicas` applications. Clock, link and restart steps are in world/recorded-steps.ts.
import { z } from "zod";
import { REGION_IDS } from "../world/region.ts";

const region = z.enum(REGION_IDS as [string, ...string[]]);
const wholeNumber = z.int().nonnegative();

/** A step's id stays the same when shrinking removes other steps. */
const id = z.int().positive();

/** One recorded result of `pick`. A replay looks the item up by `name`, and falls back to `index`. */
const choiceSchema = z.strictObject({
  index: wholeNumber.optional(),
  name: z.string().optional(),
  fresh: z.string().optional(),
});

/** A second call that overlaps a step's own call on the same replica. The later of the two starts after `turns` (see MICROTASK_TURNS). */
const overlapSchema = z.strictObject({
  call: z.enum(["receive", "sync"]),
  isFirst: z.boolean(),
  turns: wholeNumber.max(100),
});
const beside = overlapSchema.optional();

/** Describes a call that overlaps a message delivery, which may be the message's own duplicate. It starts after `timers` of the receiver's timers have fired. */
const messageOverlapSchema = overlapSchema.extend({
  call: z.enum(["receive", "sync", "repeat"]),
  timers: wholeNumber.max(100).optional(),
});

/** Identifies a message for replay: by sender, receiver, the step that sent it, and its position among that step's messages on the link. */
const message = { region, to: region, sentIn: wholeNumber, nth: wholeNumber };

/** How many short timers fire in a step. The others stay pending, so their calls overlap with later steps. By default, all of them fire. */
const maxTimers = wholeNumber.max(100).optional();

export const appStepSchemas = [
  // `seed` determines any random choices that are not recorded in `picks`.
  z.strictObject({
    event: z.literal("action"),
    id,
    region,
    name: z.string(),
    seed: wholeNumber,
    picks: z.array(choiceSchema),
    beside,
    maxTimers,
  }),
  // `deliveries` is the maximum number of the sync's messages that are delivered within this step.
  z.strictObject({ event: z.literal("sync"), id, region, to: region, deliveries: wholeNumber, maxTimers }),
  z.strictObject({ event: z.literal("arrive"), id, ...message, beside: messageOverlapSchema.optional(), maxTimers }),
  z.strictObject({ event: z.literal("repeat"), id, ...message, maxTimers }),
  z.strictObject({ event: z.literal("drop"), id, ...message, maxTimers }),
  // A full sync: partitions heal, and all replicas sync until nothing changes. Clock skew remains.
  z.strictObject({ event: z.literal("rest"), id, region }),
  // Time passes for all replicas. `region` is unused, but readers of stored steps expect every step to have a region or a message.
  z.strictObject({ event: z.literal("wait"), id, region, ms: wholeNumber, maxTimers }),
] as const;

export type AppStep = z.infer<(typeof appStepSchemas)[number]>;
export type ActionStep = Extract<AppStep, { event: "action" }>;
export type MessageName = Pick<Extract<AppStep, { event: "drop" }>, keyof typeof message>;
export type Choice = z.infer<typeof choiceSchema>;
export type Overlap = z.infer<typeof overlapSchema>;
export type MessageOverlap = z.infer<typeof messageOverlapSchema>;

/** A number of deliveries that is large enough to complete a sync. */
export const ALL_DELIVERIES = 64;
/** An overlapping call is delayed by a number of turns. The first this many are microtasks, the next is a `setImmediate`, and each further one is 1 ms. */
export const MICROTASK_TURNS = 32;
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
  if (step.event === "rest") return [];
  const { maxTimers: limit, ...firingAllTimers } = step;
  return [...(limit === undefined ? [] : [firingAllTimers]), ...simplifyArguments(step, actions)];
}

function simplifyArguments(step: Exclude<AppStep, { event: "rest" }>, actions: readonly string[]): AppStep[] {
  if (step.event === "wait") return WAIT_DURATIONS_MS.filter((ms) => ms < step.ms).map((ms) => ({ ...step, ms }));
  if (step.event === "sync") return step.deliveries < ALL_DELIVERIES ? [{ ...step, deliveries: ALL_DELIVERIES }] : [];
  if (step.event === "repeat" || step.event === "drop") return [{ ...step, event: "arrive" }];
  const { beside: second, ...alone } = step;
  const forms: AppStep[] = second ? [alone] : [];
  if (step.event === "arrive") return forms;
  // Try the actions that are defined earlier. If the schedule still fails, the failure does not depend on this particular action.
  for (const name of actions.slice(0, actions.indexOf(step.name))) forms.push({ ...step, name });
  for (const [at, { index = 0 }] of step.picks.entries()) {
    for (const less of index > 0 ? [0, Math.floor(index / 2)] : [])
      forms.push({ ...step, picks: step.picks.with(at, { index: less }) });
  }
  return forms;
}

/**
 * Lists ways to run a step's two overlapping calls sequentially. The new steps keep the id, which preserves random numbers and message names.
 * @param regions the ids of all replicas in the schedule
 */
export function listSequentialVariants(step: AppStep, regions: readonly string[]): AppStep[][] {
  if (!("beside" in step) || step.beside === undefined) return [];
  const { beside: second, ...alone } = step;
  const { id } = step;
  if (alone.event === "arrive" && second.call === "repeat") return [[alone, { ...alone, event: "repeat" }]];
  const own = step.event === "arrive" ? step.to : step.region;
  const peers = regions.filter((peer) => peer !== own);
  // These steps name a message that does not exist, so `Network.find` falls back to the oldest message on the link.
  const others = peers.map(
    (peer): AppStep =>
      second.call === "sync"
        ? { event: "sync", id, region: own, to: peer, deliveries: 0 }
        : { event: "arrive", id, region: peer, to: own, sentIn: id, nth: 0 },
  );
  const ms = second.turns - MICROTASK_TURNS - 1;
  const pause: AppStep[] = ms > 0 ? [makeWaitStep(id, ms)] : [];
  return (second.call === "sync" ? others.slice(0, 1) : others).flatMap((other) => [
    [alone, ...pause, other],
    [other, ...pause, alone],
  ]);
}
