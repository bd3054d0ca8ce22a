// Runs an application once without faults or concurrent writes, to learn its behavior and to report mistakes in its
// `defineReplicas` definition early.

import { createHook } from "node:async_hooks";
import { relative } from "node:path";
import { messageOf } from "../../core/errors.ts";
import { Random } from "../../core/random-stream.ts";
import { countBytes } from "../costs/bytes.ts";
import { DECADES_MS, START_MS } from "../schedule/schedule.ts";
import { same } from "../values.ts";
import { locateError } from "../world/exception.ts";
import { REGION_IDS } from "../world/region.ts";
import type { PreparedAdapter } from "../world/replica.ts";
import { World } from "../world/world.ts";
import { canRestartReplicas, type ObservedAppBehavior } from "./application.ts";
import { definitionError, suggestBrowser } from "./definition.ts";
import { ScheduleExecution } from "./execution.ts";
import { checkFinalState, syncUntilIdle, syncUntilViewsAgree } from "./full-sync.ts";
import { ruleOutMissingApis } from "./missing-apis.ts";
import { OpeningPlanner } from "./opening.ts";
import { performStep, runWithReplicas } from "./run-schedule.ts";
import { makeWaitStep } from "./steps.ts";
import { runningReplica } from "./time.ts";

/**
 * The async_hooks resource types that indicate real I/O. Its timing cannot be controlled, so schedules would not be
 * reproducible.
 */
const REAL_IO_BY_ASYNC_RESOURCE: Readonly<Record<string, string>> = {
  TCPWRAP: "a socket",
  TCPSERVERWRAP: "a socket",
  UDPWRAP: "a socket",
  PIPECONNECTWRAP: "a socket",
  PROCESSWRAP: "another process",
  WORKER: "another thread",
  FSREQCALLBACK: "a file",
  FSREQPROMISE: "a file",
};

/**
 * Runs each action without faults, to learn how the application behaves.
 * @throws UsageError if its definition is wrong, or it uses real I/O
 */
export async function profileApplication(
  adapter: PreparedAdapter,
  heartbeat: Int32Array | undefined,
): Promise<ObservedAppBehavior> {
  const world = new World(adapter, { regions: 3, maxEvents: 1, heartbeat });
  const begin = () =>
    world.begin({ pool: world.poolNumber(0), finishBits: 0, randomSeed: 0, startMs: START_MS }, 0, false);
  const play = async (work: (execution: ScheduleExecution) => Promise<void>) => {
    begin();
    let hasBegun = false;
    const execution = await runWithReplicas(new ScheduleExecution(world, undefined), (begun) => {
      hasBegun = true;
      begun.singleWriter.disable();
      return work(begun);
    });
    throwIfDefinitionError(execution, hasBegun);
    return execution;
  };
  const idle = await play(checkFinalState);
  // The first run may load modules from disk, so only the second run is checked for real I/O.
  const missingApis = await ruleOutMissingApis(adapter.application, async () => {
    await play(runEveryAction);
    return world.failure !== undefined;
  });
  let real: { what: string; place: string | undefined } | undefined;
  const hook = createHook({
    init(_, type) {
      const what = REAL_IO_BY_ASYNC_RESOURCE[type];
      if (what && runningReplica()) real ??= { what, place: locateError(new Error()) };
    },
  }).enable();
  const checked = await play(runEveryAction).finally(() => hook.disable());
  const { devices } = checked;
  if (real || devices.waitedInRealTime) {
    const problem = `The application waits for ${real?.what ?? "work outside its thread"}, whose timing Holdfast cannot control. Use in-memory storage, and communicate through \`send\` or \`api\`.`;
    throw definitionError(devices.application.path, devices.waitedInRealTime ?? "create", problem, real?.place);
  }
  throwIfNothingSyncs(checked);
  let persistsData = false;
  const { environment, restarts } = devices.application.definition;
  if (environment && restarts === undefined) {
    // Assume that the application persists its data until `keepsDataInStorage` shows otherwise. If that function's
    // restart throws, the assumption stays, so the main search tests restarts and reports the exception.
    persistsData = true;
    await play(async (execution) => {
      persistsData = await keepsDataInStorage(execution);
    });
  }
  let hasExpiringData = false;
  // These runs only detect whether data expires. Their failures are ignored, because the search will find them again
  // and report them with their steps.
  for (let run = 0; run < DATA_EXPIRY_CHECK_RUNS && !hasExpiringData; run++) {
    begin();
    await runWithReplicas(new ScheduleExecution(world, undefined, "baseline"), async (execution) => {
      hasExpiringData = await viewChangesWithTime(execution, run);
    });
  }
  let messagesPerSync = 0;
  if (!devices.application.transfer) {
    begin();
    await runWithReplicas(new ScheduleExecution(world, undefined, "baseline"), async (execution) => {
      messagesPerSync = await countMessagesPerSync(execution);
    });
  }
  // Run the actions one at a time too, so that even a short search knows which of them change a view.
  begin();
  world.coverage.visibleActions.clear();
  const viewGrowthBytes: Record<string, number> = {};
  await runWithReplicas(new ScheduleExecution(world, undefined, "baseline"), (execution) =>
    syncAfterEachAction(execution, viewGrowthBytes),
  );
  return {
    viewGrowthBytes,
    visibleActions: [...world.coverage.visibleActions],
    missingApis,
    messagesPerSync,
    hasExpiringData,
    persistsData,
    isAsync: devices.isAsync || devices.time.hadTimers || world.hasServer,
    readsClock: devices.time.hadClockReads,
    hasTimers: devices.time.hadTimers,
    initialData: idle.changes > 0 ? { view: idle.devices.replicas[0]!.view } : undefined,
  };
}

async function runEveryAction(execution: ScheduleExecution): Promise<void> {
  const { devices } = execution;
  const { actions, definition, path } = devices.application;
  const [writer, other] = [devices.all[1]!, devices.all[2]!];
  const region = REGION_IDS[writer.index]!;
  // Every action runs twice, so that actions which need existing data find some on the second pass.
  for (const [at, name] of [...actions, ...actions].entries()) {
    const before = other.view;
    const { pastCount } = execution.world.mail;
    await execution.perform({ event: "action", id: at + 1, region, name, seed: 2 * at, picks: [] });
    other.process.hasRun = true;
    await execution.settle();
    if (execution.world.mail.pastCount === pastCount && !same(other.view, before) && same(other.view, writer.view)) {
      const problem = `${name}() at one replica changed the view of another without a message, so the replicas share storage. Add \`environment: "browser"\` or "node", give each replica separate storage in create(), or name the database with \`storageName\`.`;
      throw definitionError(path, "create", problem);
    }
  }
  if (canRestartReplicas(devices.application)) await execution.perform({ event: "restart", region });
  if (definition.saveServer) await execution.perform({ event: "restart", region: REGION_IDS[0]! });
  await checkFinalState(execution);
}

/** @param viewGrowthBytes receives the number of bytes by which each action changes the size of the view */
async function syncAfterEachAction(
  execution: ScheduleExecution,
  viewGrowthBytes: Record<string, number>,
): Promise<void> {
  const { actions } = execution.devices.application;
  const writer = execution.devices.all[1]!;
  // Before each action, the first one runs again, because it usually adds the data that the others need.
  const names = [...actions, ...actions.flatMap((name) => [actions[0]!, name])];
  if (!(await syncUntilIdle(execution))) return;
  execution.recordFullSync();
  for (const [at, name] of names.entries()) {
    const bytesBefore = countBytes(writer.view);
    // All ids have three digits, so that overwriting a unique value does not change the view's size.
    await execution.perform({ event: "action", id: 100 + at, region: REGION_IDS[1]!, name, seed: 2 * at, picks: [] });
    if (!(await syncUntilIdle(execution))) return;
    viewGrowthBytes[name] = countBytes(writer.view) - bytesBefore;
    execution.recordFullSync();
  }
}

async function countMessagesPerSync(execution: ScheduleExecution): Promise<number> {
  const steps = new OpeningPlanner(execution, new Random().seed(0, 0)).measureSync();
  for (;;) {
    const { done, value } = steps.next();
    if (done) return value;
    await performStep(execution, value);
  }
}

/** How long to wait for a debounced save to reach the device's storage. */
const SAVE_WAIT_MS = 10_000;

/**
 * Whether a device writes to its storage and still shows some of its data after a restart. Writing alone proves
 * nothing: the storage may hold only a sync cursor, while an in-memory mock holds the data.
 */
async function keepsDataInStorage(execution: ScheduleExecution): Promise<boolean> {
  const { all, application } = execution.devices;
  const { disk } = all[1]!.process.runtime!;
  const region = REGION_IDS[1]!;
  const firstView = all[1]!.view;
  let id = 0;
  const runActions = async (): Promise<void> => {
    for (const name of [...application.actions, application.actions[0]!])
      await execution.perform({ event: "action", id: ++id, region, name, seed: 2 * id, picks: [] });
    await execution.perform(makeWaitStep(++id, SAVE_WAIT_MS));
  };
  await syncUntilIdle(execution);
  await runActions();
  await syncUntilIdle(execution);
  const syncedView = all[1]!.view;
  await runActions();
  if (disk.isEmpty) return false;
  await execution.perform({ event: "restart", region });
  await execution.perform(makeWaitStep(++id, SAVE_WAIT_MS));
  // If the device fetched from the server at startup, only unsynced changes prove that its data came from local
  // storage.
  return !same(all[1]!.view, all[1]!.answeredRequests > 0 ? syncedView : firstView);
}

/**
 * Throws a usage error if no upload reaches the server even without faults. That indicates a broken test setup, and not
 * a sync bug.
 */
function throwIfNothingSyncs({ world, devices: { web, application, caughtError, network } }: ScheduleExecution): void {
  const usesApi = Array.from({ length: world.mail.count }, (_, message) => network.open(message)).some(
    ({ request, connection }) => !request?.http && !connection,
  );
  if (!application.definition.environment || web.hasAcceptedUpload || usesApi) return;
  if (world.failure ? world.failure.oracle !== "DIVERGED" : !web.lastErrorResponse) return;
  const response = web.lastErrorResponse ? ` The last error response was ${web.lastErrorResponse}.` : "";
  const place = locateError(caughtError);
  const logged = caughtError ? ` The last exception was: ${messageOf(caughtError)}${place ? ` (${place})` : ""}.` : "";
  const problem = `The server accepted no upload, even without faults.${response}${logged} Check the server's routes, and that each device signs in and syncs. --index 0 prints the devices' logs.`;
  throw definitionError(application.path, "server", problem);
}

const YEAR_MS = 366 * 86_400_000;
const HOUR_MS = 3_600_000;
/**
 * How many short runs check whether the application's data expires. A long run could hit an infinite loop, which only
 * the main search can report properly.
 */
const DATA_EXPIRY_CHECK_RUNS = 2;

/** Detects expiring data: after each action, advances clocks and timers, and checks whether the view changes. */
async function viewChangesWithTime(execution: ScheduleExecution, run: number): Promise<boolean> {
  const { devices } = execution;
  const { time, application } = devices;
  const writer = devices.all[1]!;
  const region = REGION_IDS[writer.index]!;
  const names = [...application.actions, ...application.actions];
  time.stopsWallClocks = true;
  for (const [at, name] of names.entries()) {
    const viewBefore = writer.view;
    const seed = 2 * (run * names.length + at);
    await execution.perform({ event: "action", id: at + 1, region, name, seed, picks: [] });
    if (!(await (time.hadTimers ? syncUntilViewsAgree(execution, writer, viewBefore) : syncUntilIdle(execution))))
      return false;
    const { view } = writer;
    execution.moveClocks(at === names.length - 1 ? DECADES_MS : YEAR_MS);
    await execution.readViews();
    // Deliver all pending requests before advancing time by an hour, because the requests would otherwise time out.
    await syncUntilIdle(execution);
    if (time.listTimers().length > 0) await execution.perform(makeWaitStep(at + 1, HOUR_MS));
    await syncUntilIdle(execution);
    if (!same(writer.view, view)) return true;
  }
  return false;
}

function throwIfDefinitionError({ world: { failure }, devices }: ScheduleExecution, hasBegun: boolean): void {
  if (failure === undefined) return;
  const { path, definition } = devices.application;
  const { error, call } = devices.thrown ?? {};
  const isInFile = failure.place?.startsWith(`${relative(process.cwd(), path)}:`) ?? true;
  const isCodingError = error instanceof TypeError || error instanceof ReferenceError;
  const lacksPrivate = isCodingError && /private (member|method)/.test(error.message);
  if (
    !((isCodingError && isInFile) || suggestBrowser(error) || lacksPrivate || (!hasBegun && failure.oracle === "CRASH"))
  )
    return;
  const hint = lacksPrivate
    ? " Private class fields are lost when a value is copied, so send and save only plain data."
    : !hasBegun && error === undefined && definition.receive
      ? " A replica receives messages only after create() has returned, so create() must not wait for the first sync."
      : "";
  throw definitionError(
    path,
    call?.name ?? "create",
    `${failure.actual.replace(/\.$/, "")}${suggestBrowser(error)}.${hint}`,
    failure.place,
  );
}
