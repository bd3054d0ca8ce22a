import type { CommandIo } from "../commands/io.ts";
import type { LockRequest } from "../commands/lock/request.ts";
import { faultRegistry } from "../faults/registry.ts";
import { describePlan } from "../lock/plan/make-lock-plan.ts";
import { formatSkippedTests } from "../results/lock-tests.ts";
import { serializePlan } from "../results/store.ts";

/** Prints the plan of `harness lock --dry-run`. */
export async function printLockPlan(request: LockRequest, io: CommandIo): Promise<void> {
  io.stdout(
    request.json ? serializePlan(request.plan) : `${describePlan(request.plan, faultRegistry, request.tests)}\n`,
  );
  // The JSON is exactly the plan that a run stores, so the skipped tests go to stderr.
  const skipped = formatSkippedTests(request.tests);
  if (request.json && skipped) io.stderr(`Skipped: ${skipped}.\n`);
  if (request.parts)
    io.stderr(`This long run is split into ${request.parts.count} parts with different seeds. This is the first.\n`);
  if (request.assertions?.length) io.stderr(`Limits: ${request.assertions.map(({ text }) => text).join(", ")}.\n`);
  if (!request.sweep) return;
  const { describeSweepPlan } = await import("../../reports/summary/sweep.ts");
  io.stderr(`${describeSweepPlan(request.sweep)}\n`);
}
