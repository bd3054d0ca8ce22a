// The FUTURE-STAMP check: one replica writes while its clock is far ahead, and that clock is then corrected. The
// replicas whose clocks were always right must still exchange their edits. The final exchange cannot show this, because
// it moves every clock to the fastest one.

import { FUTURE_STAMP } from "../oracles/registry.ts";
import { REGION_IDS } from "../world/region.ts";
import { findOfflineDeadlineNs, whileOffline } from "./absence.ts";
import { formatAbsence, SHORTEST_ABSENCE_MS } from "./absence-length.ts";
import type { Application } from "./application.ts";
import type { Device } from "./device.ts";
import type { ScheduleExecution } from "./execution.ts";
import { failIfViewsDiffer, syncDespiteRefusals, syncUntilIdle } from "./full-sync.ts";
import type { WrongClockStep } from "./steps.ts";

/** The actions of this step get ids from here on, so that their unique values differ from those of other steps. */
const FIRST_ACTION_ID = 100;

/**
 * Whether a stall would be the application's fault. A transport that redelivers a refused message, or that delivers in
 * causal order, may itself hold back the messages behind it.
 */
export function canTestWrongClock({ definition, profile }: Application): boolean {
  const { network, server, maxClockSkewMs = Infinity, maxOfflineMs = Infinity } = definition;
  const mayBlock = network?.retriesRejected || (network?.order === "causal" && !server);
  return profile?.readsClock === true && !mayBlock && Math.min(maxClockSkewMs, maxOfflineMs) >= SHORTEST_ABSENCE_MS;
}

/** Returns false if there are too few replicas, or if the definition rules out the step. */
export async function performWrongClock(execution: ScheduleExecution, step: WrongClockStep): Promise<boolean> {
  const { devices, world } = execution;
  const wrong = execution.find(step.region);
  const writer = devices.replicas.find((device) => device !== wrong);
  if (!writer || !canTestWrongClock(devices.application) || (!world.hasServer && devices.replicas.length < 3))
    return false;
  execution.beginStep(step);
  execution.singleWriter.disable();
  try {
    await compareExchanges(execution, step, wrong, writer);
  } finally {
    // A replay needs this step, and not the last of the steps within it.
    execution.beginStep(step);
  }
  return true;
}

/** Lets the others exchange an edit of `writer`, both before and after `wrong` has written with a fast clock. */
async function compareExchanges(
  execution: ScheduleExecution,
  step: WrongClockStep,
  wrong: Device,
  writer: Device,
): Promise<void> {
  const { devices, world } = execution;
  const { stepLog } = devices;
  let id = FIRST_ACTION_ID * step.id;
  const act = ({ index }: Device) =>
    execution.act({ event: "action", id: ++id, region: REGION_IDS[index]!, name: step.name, seed: 2 * id, picks: [] });
  const sync = async (text: string, run: () => Promise<boolean>): Promise<boolean> => {
    stepLog?.beginExchange(text);
    const agrees = await run();
    if (stepLog) stepLog.isExchanging = false;
    return agrees;
  };
  const syncAll = () => sync("all replicas sync", () => syncUntilIdle(execution));
  const syncOthers = () =>
    sync(`${wrong.id} is offline, and the others sync`, () =>
      syncDespiteRefusals(execution, findOfflineDeadlineNs(execution)),
    );

  // With a server, a new device can be the second one whose clock is right.
  if (devices.replicas.length < 3) {
    stepLog?.addStep("join", devices.all.length, "a new replica joins");
    await execution.boot(devices.all.length);
    await execution.settle();
  }
  if (!(await syncAll())) return;
  // The control: with right clocks, the others must not need this replica, as they would if it were their hub.
  const isNeeded = await whileOffline(execution, wrong, async () => {
    await act(writer);
    return !(await syncOthers());
  });
  if (isNeeded || !(await syncAll())) return;

  if (!(await execution.perform({ event: "clock", region: step.region, ms: step.ms }))) return;
  await act(wrong);
  await syncAll();
  world.regions[wrong.index]!.clock.ms -= step.ms;
  stepLog?.addStep(
    "clock",
    wrong.index,
    `${wrong.id}'s clock, which was ${formatAbsence(step.ms)} ahead, is corrected`,
  );
  await whileOffline(execution, wrong, async () => {
    await act(writer);
    await syncOthers();
    failIfViewsDiffer(execution, FUTURE_STAMP);
  });
  world.coverage.count("corrected clocks");
}
