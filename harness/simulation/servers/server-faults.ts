// Injects the faults of a plan in virtual time. Each fault's `inVirtualTime` says what it does to a simulated server.

import type { LockPlan } from "../../contracts/lock-plan.ts";
import { isBridged } from "../../contracts/module-ref.ts";
import { UsageError } from "../../core/errors.ts";
import type { FaultDefinition } from "../../faults/fault.ts";
import type { VirtualServer } from "../../faults/models.ts";
import { faultNamed } from "../../faults/registry.ts";
import { warning } from "../../verdict/warnings.ts";
import { commandHasFlag } from "../redis/commands/command.ts";
import type { SimulatedServer } from "./servers.ts";

/** The model rolls its keys back to a time. At this one, it had none. */
const BEFORE_ANY_KEY_MS = Number.NEGATIVE_INFINITY;

/** Every method reads `server.process` when it is called, because a restart replaces the process. */
function controlsOf(server: SimulatedServer): VirtualServer {
  return {
    wallMs: () => server.process.wallMs(),
    changeClock: (clock) => server.process.changeClock(clock),
    after(ms, act) {
      const { time } = server.process;
      time.at(time.nowNs + ms * 1e6, act);
    },
    pause: () => server.process.stop(),
    resume: () => server.process.resume(),
    kill: () => server.kill(),
    restart(keys) {
      if (keys === "all") server.start();
      else server.start(keys === "none" ? BEFORE_ANY_KEY_MS : keys.ofMs);
    },
    flush: () => server.model.start(BEFORE_ANY_KEY_MS),
    evict: () => server.model.evict(),
    beginLoading: () => server.model.beginTrouble("redis-loading"),
    refuseCommands(errorFor) {
      server.refusal = (name, isQueued = false) =>
        errorFor({ isWrite: commandHasFlag(name, "write"), needsMemory: isQueued || commandHasFlag(name, "denyoom") });
      return () => {
        server.refusal = () => undefined;
      };
    },
    refuseClients() {
      server.takesConnections = false;
      return () => {
        server.takesConnections = true;
      };
    },
  };
}

/**
 * Returns a fault's definition, adapted to act on the given simulated servers.
 * @throws UsageError if the fault cannot be simulated
 */
export function simulatedFault(name: string, servers: readonly SimulatedServer[]): FaultDefinition {
  const fault = faultNamed(name);
  if (!fault || !canSimulate(name)) {
    throw new UsageError(`The fault ${name} cannot be simulated: remove it, or run without --virtual.`, {
      code: "NOT_SIMULATED",
    });
  }
  const inject = injectionOf(fault);
  if (typeof inject !== "function") return fault;
  return {
    ...fault,
    async inject(_system, planned) {
      const nowNs = process.hrtime.bigint;
      const heals = servers
        .filter((server) => planned.targets.includes(server.name))
        .map((server) => inject(controlsOf(server), planned));
      const injectedAtNs = nowNs();
      if (heals[0] === undefined) return { injectedAtNs };
      return {
        injectedAtNs,
        async heal() {
          for (const heal of heals) heal?.();
          return nowNs();
        },
      };
    },
  };
}

function canSimulate(name: string): boolean {
  const fault = faultNamed(name);
  return fault !== undefined && injectionOf(fault) !== "not simulated";
}

/** Network faults have no `inVirtualTime`, because the fault proxy itself runs in virtual time. */
const injectionOf = (fault: FaultDefinition) => ("inVirtualTime" in fault ? fault.inVirtualTime : undefined);

/**
 * Describes the first part of a plan that cannot be simulated, such as `The fault worker-slow`. Returns undefined if
 * there is none.
 */
export function notSimulated({ rounds, topology, load, arms }: LockPlan): string | undefined {
  if (arms.some(({ lock }) => isBridged(lock))) return "A lock in another language";
  const fault = rounds.flatMap(({ faults }) => faults).find(({ name }) => !canSimulate(name));
  if (fault) return `The fault ${fault.name}`;
  if (topology === "external" || topology === "cluster") return `The topology ${topology}`;
  // An unthrottled acquire-release loop with no contended keys and no cycle limit measures only CPU speed. That cannot
  // be simulated, because code takes no virtual time.
  const measuresCode = load.kind === "max" && load.cycles === undefined && load.hotKeys === undefined;
  return measuresCode ? SPEED_OF_CODE : undefined;
}

export const SPEED_OF_CODE = "Without --keys, the speed that --rate max measures";

/** The warning that is added to the result of every lock run in virtual time. */
export const SIMULATED = warning(
  "lock: simulated",
  "This run was simulated in virtual time: the lock's real code ran against a model of Redis and the network, so all figures come " +
    "from that model.",
);
