// A drift guard throws on a timestamp that is too far ahead of the local clock. An experiment tells it from a crash: the call succeeds once the clocks agree.
import type { ApplicationCall } from "./device.ts";
import { ABORT_SCHEDULE_ERROR, type Refusal } from "./devices.ts";
import type { ScheduleExecution } from "./execution.ts";

/**
 * Repeats the calls that threw while the clocks differed, and reports a crash if one throws again. The application would not repeat them, so no view may be
 * read after this experiment.
 */
export async function confirmDriftGuards(execution: ScheduleExecution): Promise<void> {
  for (const refusal of execution.devices.refusals.splice(0)) {
    if (!(await succeedsAgain(execution, refusal))) failAsCrash(execution, refusal);
    if (refusal.call.role === "receive") execution.used.add("refusal");
  }
}

/** For replicas that have diverged: reports a crash if the first refused message is now accepted even with the old clock, which therefore was not the cause. */
export async function ruleOutOtherCause(execution: ScheduleExecution): Promise<void> {
  const { devices, world } = execution;
  const refusal = devices.refusals.find(({ call }) => call.role === "receive");
  if (refusal === undefined) return;
  const { clock } = world.regions[refusal.index]!;
  const elapsedMs = devices.all[refusal.index]!.process.wallMs() - refusal.wallMs;
  clock.ms -= elapsedMs;
  const isAccepted = await succeedsAgain(execution, refusal);
  clock.ms += elapsedMs;
  if (isAccepted) failAsCrash(execution, refusal);
}

async function succeedsAgain({ devices }: ScheduleExecution, { index, call }: Refusal): Promise<boolean> {
  const device = devices.all[index]!;
  let hasThrown = false;
  const repeated: ApplicationCall = {
    name: call.name,
    role: call.role,
    run: () => call.repeat!(device.app),
    onError() {
      hasThrown = true;
    },
    isExpectedError: () => true,
  };
  device.start(repeated);
  await devices.complete(device, repeated);
  return !hasThrown;
}

function failAsCrash({ devices }: ScheduleExecution, { index, error, call }: Refusal): never {
  devices.failByError(index, error, call);
  throw ABORT_SCHEDULE_ERROR;
}
