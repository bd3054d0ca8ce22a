import { replayCommand } from "../../../core/config/rerun-command.ts";
import { REAL_RUN_ONLY_FAULTS } from "../../../jobs/virtual/faults.ts";
import { requireDeclarations, requireObservedEffects } from "../../../service/assumptions.ts";
import { listUnseenWork } from "../../../service/plan.ts";
import { listAssumedRetries } from "../../../service/queues/job-options.ts";
import { appOptionTable } from "../../config/option-tables.ts";
import type { SimulationRequest } from "../../simulation/request.ts";
import { formatProgramArguments, type ValidatedAppCommand } from "../request.ts";
import { makeAppFaultSearchRequest } from "../search-request.ts";

const ON_BOTH_TESTBEDS = Object.fromEntries(
  Object.entries(appOptionTable).filter(([key]) => !["virtual", "onlyFaults", "time", "cores"].includes(key)),
);

const UNCOMPARED_ROWS_NOTE =
  "writes that --effect-sql does not select (add --check, or run the faults worker-kill and redeliver without --virtual)";

/** Lists what the user's checks cannot see in virtual time. */
function listUnseen({ options }: ValidatedAppCommand): string[] {
  return [
    ...(options.values.never.length > 0 ? ["Node's own warnings, which --never does not see in virtual time"] : []),
    ...(options.values.effectSql === undefined ? [] : [UNCOMPARED_ROWS_NOTE]),
  ];
}

/** Makes the request for a search in virtual time. Starts nothing. @throws UsageError */
export async function makeVirtualAppRequest(app: ValidatedAppCommand): Promise<SimulationRequest> {
  const { mode, options, command, plan } = app;
  const request = await makeAppFaultSearchRequest(app);
  const hasFaults = options.values.faults.join() !== "none";
  // Choose the calendar boundary to report as untested: with `--faults none`, no schedule crosses even the end of a
  // month.
  const unplayed = hasFaults ? "year" : "month";
  if (mode.work === "jobs") {
    const leftOut = [...listUnseenWork(plan, unplayed), ...REAL_RUN_ONLY_FAULTS, ...listUnseen(app)];
    const open = [...requireObservedEffects(plan), ...requireDeclarations(plan, listAssumedRetries(plan, "timed"))];
    return { ...request, leftOut, untested: hasFaults ? open : [] };
  }
  const withoutVirtual = replayCommand("app", ON_BOTH_TESTBEDS, options, { seed: plan.seed });
  return { ...request, warmCommand: withoutVirtual + formatProgramArguments(command) };
}
