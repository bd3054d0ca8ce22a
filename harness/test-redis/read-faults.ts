import { awaitsCommand, type PlannedFault } from "../contracts/fault.ts";
import { randomStream } from "../core/random-stream.ts";
import type { FaultDefinition } from "../faults/fault.ts";
import { expandFaults, type PlanContext, resolveEntries } from "../faults/plan-language/fault-plan.ts";
import { type FaultEntry, findFault, parseEntries, planError } from "../faults/plan-language/parse.ts";
import { faultRegistry } from "../faults/registry.ts";
import type { Options } from "./options.ts";
import { refusal } from "./refusal.ts";
import type { Servers } from "./servers.ts";

export interface FaultContext {
  servers: Servers;
  options: Options;
  clients: number;
  /** The client at which all faults are aimed. */
  client: string | undefined;
  /** Whether the proxy knows the connections of replicas from those of clients. */
  tellsServersApart: boolean;
}

export interface TestedFault {
  definition: FaultDefinition;
  /** Without an id. It has `forMs` only if the user gave `for=`. */
  planned: PlannedFault;
}

/** A test has no rounds. This is the longest time that a timer of Node can wait. */
export const LONGEST_MS = 2 ** 31 - 1;

/** Reads the argument of `fault`. Throws `UsageError`, which points at what is wrong. */
export function readFaults(text: unknown, context: FaultContext): TestedFault[] {
  const entries = typeof text === "string" ? parseEntries({ name: "testRedis", text }) : [];
  if (entries.length === 0) throw refusal(`fault() takes a string such as "black-hole", not ${JSON.stringify(text)}.`);
  return entries.map((entry) => readFault(entry, context));
}

function readFault(entry: FaultEntry, context: FaultContext): TestedFault {
  const { servers, options, clients, client } = context;
  const definition = possibleFault(entry, context);
  const given = (name: string) =>
    Object.hasOwn(definition.parameters, name) ? undefined : entry.arguments.find((one) => one.name.text === name);
  const timed = given("at") ?? given("every");
  if (timed) throw planError(timed.name, `a fault starts when the test calls fault(): remove ${timed.name.text}=.`);
  if (definition.name === "redis-sleep" && !given("for")) {
    throw planError(entry.name, "redis-sleep cannot be healed early, and needs a duration: redis-sleep(for=2s).");
  }
  if (client && definition.group !== "network") {
    throw planError(entry.name, `${definition.name} affects every client: call redis.fault() instead.`);
  }
  const aimed = entry.arguments.find(({ name }) => name.text === "target" || name.text === "a");
  if (aimed && client) throw planError(aimed.name, `this fault targets ${client} already: call redis.fault() instead.`);
  // Aimed at the server, the fault also meets the clients that are added later.
  const target = client ?? (definition.group === "network" && options.topology === "single" ? "node:1" : undefined);
  const targeted =
    aimed || target === undefined
      ? []
      : [{ name: { ...entry.name, text: "target" }, value: { ...entry.name, text: target } }];

  const plan: PlanContext = {
    faults: faultRegistry,
    counts: { nodes: servers.addresses.length, workers: clients, sentinels: servers.sentinel?.sentinels.length ?? 0 },
    topology: options.topology,
    roundMs: LONGEST_MS,
    rounds: 1,
  };
  const resolved = resolveEntries([{ ...entry, arguments: [...entry.arguments, ...targeted] }], plan);
  const { forMs, ...planned } = expandFaults(resolved, plan, () => randomStream(options.seed, "target"))[0]!;
  if (planned.trigger.kind === "on" && !awaitsCommand(planned)) {
    throw planError(
      given("on")!.value,
      "in testRedis, only a Redis command can trigger a fault. Write on=command(SET), or another command.",
    );
  }
  return { definition, planned: given("for") && forMs !== undefined ? { ...planned, forMs } : planned };
}

function possibleFault({ name }: FaultEntry, { servers, tellsServersApart, options }: FaultContext): FaultDefinition {
  const fault = findFault(name, faultRegistry) as FaultDefinition;
  if (fault.group === "worker") {
    throw planError(name, `${fault.name} acts on a worker process, and testRedis starts none. Use harness app.`);
  }
  if (fault.needs) throw planError(name, `${fault.name} needs a specially configured server. Use harness lock.`);
  if (fault.effects({}).takesKeys === "failover" && options.topology !== "single" && !tellsServersApart) {
    throw planError(name, `${fault.name} needs several loopback addresses, and this system has only 127.0.0.1.`);
  }
  const definition = servers.definitionOf(fault);
  if (definition) return definition;
  throw planError(name, `the simulated Redis does not support ${fault.name}. It needs testRedis({ server: "real" }).`);
}
