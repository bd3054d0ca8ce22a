// Distinguishes crashes from drift guards, which deliberately throw on a timestamp too far ahead of the local clock. A
// guarded call succeeds when it is retried with synchronized clocks.
import type { ApplicationCall } from "./device.ts";
import { ABORT_SCHEDULE_ERROR, type Refusal } from "./devices.ts";
import type { ScheduleExecution } from "./execution.ts";

/**
 * Retries the calls that threw under clock skew, and reports a crash if one throws again. No view may be checked
 * afterwards, because the real application would not have retried them.
 */
export async function confirmDriftGuards(execution: ScheduleExecution): Promise<void> {
  for (const refusal of execution.devices.refusals.splice(0)) {
    if (!(await succeedsAgain(execution, refusal))) failAsCrash(execution, refusal);
    if (refusal.call.role === "receive") execution.used.add("refusal");
  }
}

/**
 * After divergence, redelivers the first rejected message with the receiver's clock set back to the time of the
 * rejection. If it is accepted, clock skew was not the cause, so the original exception is reported as a crash.
 */
export async function ruleOutOtherCause(execution: ScheduleExecution): Promise<void> {
  const { devices } = execution;
  const refusal = devices.refusals.find(({ call }) => call.role === "receive");
  if (refusal === undefined) return;
  const clock = devices.findClock(refusal.index);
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
