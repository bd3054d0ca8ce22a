// The short rounds without any fault that only learn something about the program. They are not judged, and leave no
// history.
import { rmSync } from "node:fs";
import { HarnessError } from "../../core/errors.ts";
import { journalPath } from "../../history/journal.ts";
import type { SourceExcerpt } from "../../results/common-schema.ts";
import { hasKeys } from "../../service/assumptions.ts";
import type { AppPlan } from "../../service/plan.ts";
import { findJobIdPlace, readJobCall } from "../../service/providers/job-calls.ts";
import type { OutsideEffect } from "../../service/providers/stubs.ts";
import { quoteSource } from "../../traffic/places/quote-source.ts";
import { baselineRound } from "./baseline.ts";
import type { RoundSpec } from "./real-testbed.ts";
import { playRound } from "./round.ts";
import type { RoundOptions } from "./round-resources.ts";

type SideRoundOptions = Omit<RoundOptions, "round" | "profile" | "profiler">;

const JOB_COUNT = 3;
/** No judged round has this number. */
const SIDE_ROUND = 0;

async function playSideRound(
  options: SideRoundOptions,
  spec: Pick<RoundSpec, "name" | "findsSourceLines">,
  around: (testbed: Parameters<RoundSpec["play"]>[0], play: () => Promise<unknown>) => Promise<void>,
): Promise<void> {
  const step = baselineRound(JOB_COUNT, false);
  const play: RoundSpec["play"] = async (testbed) => {
    await around(testbed, () => step.play(testbed));
    return { isHealthy: false };
  };
  const plan = { ...options.plan, check: undefined };
  const own = { ...options, plan, round: SIDE_ROUND, profile: undefined, profiler: undefined };
  await playRound(own, { ...step, ...spec, play }).finally(() =>
    rmSync(journalPath(options.folder, SIDE_ROUND, 0, "app"), { force: true }),
  );
}

/**
 * Runs a few jobs, and resolves with how their calls name them, and with the guarantee that those calls can have.
 * Resolves with neither if the calls name no job, so that a lost job would be invisible.
 */
export async function learnJobCalls(options: SideRoundOptions): Promise<Pick<AppPlan, "effects" | "guarantee">> {
  const { plan } = options;
  const calls: OutsideEffect[] = [];
  let place: string | undefined;
  await playSideRound(options, { name: "first jobs" }, async ({ recorder }, play) => {
    await play().finally(options.outside.onCall((call) => calls.push(call)));
    const jobs = recorder.events.flatMap((event) =>
      event.op === "arrive" && event.phase === "invoke" ? [[event.job ?? "", event.detail.uuid ?? ""]] : [],
    );
    place = findJobIdPlace(calls, jobs);
  });
  const counted = calls.find((call) => place !== undefined && readJobCall(call, place));
  if (place === undefined || !counted) return {};
  // Without idempotency keys, no worker can avoid repeating a call in flight. That fails the run only if the user says
  // so.
  const isStrict = plan.given?.options.guarantee !== undefined || hasKeys(counted, plan);
  return {
    effects: { in: "calls", place, assumedHost: counted.providerKey?.assumedHost },
    guarantee: isStrict ? plan.guarantee : "at-least-once",
  };
}

/**
 * Runs a few jobs, and quotes the line that sends each kind of request. The hook slows a worker down, so this follows
 * the trials.
 */
export async function findSourceLines(options: SideRoundOptions): Promise<Record<string, SourceExcerpt>> {
  const { places } = options.outside.instruments;
  let lines = new Map<string, string>();
  await playSideRound(options, { name: "source lines", findsSourceLines: true }, async (_, play) => {
    lines = await places.collect(play);
  }).catch((error: unknown) => {
    // The findings stand without their source lines.
    if (!(error instanceof HarnessError)) throw error;
  });
  return Object.fromEntries([...lines].map(([kind, place]) => [kind, quoteSource([{ place }], options.cwd)[0]!]));
}
