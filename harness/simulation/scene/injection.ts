import { awaitsCommand, numbered } from "../../contracts/fault.ts";
import { messageOf, UsageError } from "../../core/errors.ts";
import { randomStream } from "../../core/random-stream.ts";
import { driveFaults } from "../../faults/driver.ts";
import type { FaultDefinition, FaultWorker, SystemUnderTest } from "../../faults/fault.ts";
import { expandFaults, readFaultPlan } from "../../faults/plan-language/fault-plan.ts";
import { faultRegistry, definitionOf as registered } from "../../faults/registry.ts";
import {
  definePostgresRestart,
  keepFittingTargets,
  namePostgresNode,
  resolvePostgresTarget,
  restrictToRedisLinks,
} from "../../postgres/faults.ts";
import type { Scene } from "./scene.ts";
import type { InjectedWorker } from "./stage.ts";

/** A `sim.inject` fault without a `for` clause lasts until `sim.settle` heals it, or at most this long. */
const LONGEST_MS = 6 * 86_400e3;
/** The faults that act on the thread of a built-in lock worker, and so cannot target a user's program. */
const NEED_A_THREAD = new Set(["worker-block", "worker-slow"]);

export interface InjectionTarget extends Omit<SystemUnderTest, "workers"> {
  definitionOf?: (name: string) => FaultDefinition;
}

/** Injects faults that are written in the fault language. Returns the function that heals them. */
export async function injectFaults(
  text: string,
  workers: readonly InjectedWorker[],
  { definitionOf = registered, ...system }: InjectionTarget,
  scene: Scene,
): Promise<() => Promise<void>> {
  // Fault targets address PostgreSQL as an extra node, numbered after the Redis nodes.
  const redisNodes = system.nodes.map(({ name }) => name);
  const postgresNode = scene.stage.postgres && namePostgresNode(redisNodes.length);
  const restart = definePostgresRestart(() => scene.faults.takePostgresDown());
  const findDefinition = (name: string) => (name === restart.name ? restart : definitionOf(name));
  const context = {
    faults: [...faultRegistry.filter(({ name }) => !NEED_A_THREAD.has(name)), restart],
    counts: { nodes: redisNodes.length + Number(postgresNode !== undefined), workers: workers.length },
    topology: "single",
    roundMs: LONGEST_MS,
    rounds: 1,
  } as const;
  const written = resolvePostgresTarget(String(text), postgresNode);
  const plan = readFaultPlan({ name: "sim.inject", text: written }, context);
  const refused = (what: string) => new UsageError(`sim.inject("${text}"): ${what}.`, { code: "BAD_FAULT_PLAN" });
  if (
    plan.profile !== undefined ||
    plan.specs.some((spec) => "kind" in spec || ("everyMs" in spec.timing && spec.timing.everyMs))
  )
    throw refused("list individual faults only. To repeat a fault, use a loop");
  const fitting = keepFittingTargets(plan, postgresNode, refused);
  const planned = expandFaults(fitting, context, (index) => randomStream(scene.seed, "inject", index)).map((fault) =>
    postgresNode ? restrictToRedisLinks(fault, redisNodes) : fault,
  );
  if (planned.some((fault) => fault.trigger.kind === "on" && !awaitsCommand(fault)))
    throw refused("the only event is on=command(NAME)");
  // Make the ids unique across `sim.inject` calls, because the proxy identifies active faults by id.
  const faults = planned.map((fault) => ({ ...fault, id: `i${scene.injections}${fault.id}` }));
  for (const { name } of faults) findDefinition(name);
  const ending = new AbortController();
  const names = numbered("worker", workers.length);
  const driver = driveFaults({
    faults,
    definitionOf: findDefinition,
    system: { ...system, workers: workers.map((worker, index) => faultWorker(worker, names[index]!)) },
    onError(error) {
      if (!ending.signal.aborted) scene.giveUp(`sim.inject("${text}") did not work: ${messageOf(error)}.`);
    },
    roundMs: LONGEST_MS,
    signal: ending.signal,
  });
  await driver.injectInitial();
  driver.start();
  return async () => {
    ending.abort();
    await driver.healAll();
  };
}

function faultWorker(worker: InjectedWorker, name: string): FaultWorker {
  const resumes: (() => void)[] = [];
  const timed = async (act: () => void) => {
    const atNs = process.hrtime.bigint();
    act();
    return atNs;
  };
  const impossible = () => Promise.reject(new Error("a simulated process has no thread of its own"));
  return {
    name,
    stop: async () => void resumes.push(worker.pause()),
    resume: async () => resumes.pop()?.(),
    setClock: async (change) => worker.changeClock(change),
    kill: () => timed(() => worker.kill()),
    terminate: (graceMs) => timed(() => worker.terminate(graceMs)),
    block: impossible,
    setCpuLoad: impossible,
  };
}
