import type { PlannedFault } from "../../contracts/fault.ts";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import { isBridged } from "../../contracts/module-ref.ts";
import { UsageError } from "../../core/errors.ts";
import type { FaultDefinition } from "../../faults/fault.ts";
import { faultNamed, type ServerFaultName } from "../../faults/registry.ts";
import { warning } from "../../verdict/warnings.ts";
import { commandHasFlag, OUT_OF_MEMORY, READ_ONLY } from "../redis/commands/command.ts";
import type { SimulatedServer } from "./servers.ts";

/** Injects a fault into one server. For a lasting fault, it returns the function that heals it. */
type Inject = (server: SimulatedServer, fault: PlannedFault) => (() => void) | undefined;

const WITHOUT_KEYS = Number.NEGATIVE_INFINITY;
const keysAfter = ({ parameters }: PlannedFault) => (parameters.emptied === "no" ? undefined : WITHOUT_KEYS);

/**
 * How each Redis server fault is simulated. "as on a real server" reuses the real implementation, which needs only
 * commands and signals. Worker and network faults always reuse theirs, so they have no entry.
 */
const injections: Readonly<Record<ServerFaultName, Inject | "as on a real server" | "not simulated">> = {
  "redis-pause": "as on a real server",
  "redis-clock": "as on a real server",
  "redis-script-flush": "as on a real server",
  "redis-failover": "as on a real server",
  "redis-reshard": "not simulated",
  "redis-kill": (server, fault) => {
    server.kill();
    return () => server.start(keysAfter(fault));
  },
  "redis-restart": (server, fault) => {
    server.start(keysAfter(fault));
    return undefined;
  },
  "redis-power-loss": (server, fault) => {
    const syncedMs = server.process.wallMs();
    later(server, Number(fault.parameters.loses), () => server.kill());
    return () => server.start(syncedMs);
  },
  "redis-loading": (server) => {
    server.start();
    return server.model.beginTrouble("redis-loading");
  },
  "redis-busy": refusing(
    () => "BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.",
  ),
  "redis-oom": refusing((command, isQueued) =>
    isQueued || commandHasFlag(command, "denyoom") ? OUT_OF_MEMORY : undefined,
  ),
  // Before each write, the server evicts all keys with a TTL. It then still refuses the write for lack of memory.
  "redis-eviction": (server, fault) => {
    server.model.evict();
    return refusing((command, isQueued) => {
      if (!isQueued && !commandHasFlag(command, "denyoom")) return undefined;
      server.model.evict();
      return OUT_OF_MEMORY;
    })(server, fault);
  },
  "redis-misconf": refusing((command) => (commandHasFlag(command, "write") ? MISCONF : undefined)),
  "redis-disk-full": refusing((command) => (commandHasFlag(command, "write") ? MISCONF : undefined)),
  "redis-read-only": refusing((command) => (commandHasFlag(command, "write") ? READ_ONLY : undefined)),
  "redis-maxclients": (server) => {
    server.takesConnections = false;
    return () => {
      server.takesConnections = true;
    };
  },
  "redis-flush": (server) => {
    server.model.start(WITHOUT_KEYS);
    return undefined;
  },
  "redis-faketime": (server, { parameters: { offset, speed } }) => {
    server.process.changeClock({ offsetMs: Number(offset), speed: Number(speed) });
    return () => server.process.changeClock({ offsetMs: 0, speed: 1 });
  },
  "redis-sleep": stopping,
  "redis-client-pause": stopping,
  "redis-slow": (server, { parameters }) => {
    const takesMs = Number(parameters.takes);
    const everyMs = Number(parameters.every);
    let over = false;
    const stop = () => {
      if (over) return;
      server.process.stop();
      later(server, takesMs, () => {
        server.process.resume();
        later(server, everyMs, stop);
      });
    };
    stop();
    return () => {
      over = true;
      server.process.resume();
    };
  },
};

const MISCONF =
  "MISCONF Redis is configured to save RDB snapshots, but it's currently unable to persist to disk. Commands that may modify " +
  "the data set are disabled.";

function refusing(refusal: SimulatedServer["refusal"]): Inject {
  return (server) => {
    server.refusal = refusal;
    return () => {
      server.refusal = () => undefined;
    };
  };
}

function stopping({ process }: SimulatedServer): () => void {
  process.stop();
  return () => process.resume();
}

/** Schedules `act` outside the server's process, so that it runs even if the server is paused or dead by then. */
function later({ process: { time } }: SimulatedServer, ms: number, act: () => void): void {
  time.at(time.nowNs + ms * 1e6, act);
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
        .map((server) => inject(server, planned));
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

/** Whether this fault can be simulated. `worker-slow` cannot, because code takes no virtual time. */
function canSimulate(name: string): boolean {
  const fault = faultNamed(name);
  return fault !== undefined && fault.name !== "worker-slow" && injectionOf(fault) !== "not simulated";
}

/** Looks up how a server fault is simulated. Returns undefined for worker and network faults. */
const injectionOf = ({ name }: FaultDefinition) =>
  name in injections ? injections[name as ServerFaultName] : undefined;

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
