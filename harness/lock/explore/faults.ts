/** When a fault begins. */
export type FaultStart =
  | { atMs: number }
  | { event: "grant" | "release" | "effect"; nth: number; afterMs: number }
  /** Starts the fault right after Redis runs the command. `next` names the worker's following command, if known. */
  | { command: string; nth: number; next?: string | undefined };

/** Selects a worker's nth command after `fromMs` that matches a name pattern such as `SET|EVAL`. */
export interface FaultTargetCommand {
  names: string;
  nth: number;
  fromMs: number;
}

/** An inclusive range of Redis server numbers. */
export interface ServerRange {
  from: number;
  to: number;
}

export const majorityServerRange = (nodes: number): ServerRange => ({ from: 1, to: Math.floor(nodes / 2) + 1 });

/** The faults that the proxy applies to a single Redis command. */
export const PROXY_FAULTS = ["delay-reply", "delay-request", "error-reply", "lose-reply", "reset-after-apply"] as const;

/**
 * A fault as text, both in the fault language and as an English sentence. Generated regression tests store faults in
 * this form.
 */
export interface SerializedFault {
  plan: string;
  told: string;
}

/** A fault that the lock search can inject. The names match those of the fault language. */
export type Fault =
  | { name: "worker-stop" | "latency" | "reset"; worker: number; when: FaultStart; forMs: number }
  | { name: "worker-kill" | "worker-terminate"; worker: number; when: FaultStart }
  | { name: "worker-clock"; worker: number; when: FaultStart; stepMs: number }
  | { name: "partition"; worker: number; when: FaultStart; forMs: number; servers: ServerRange }
  | { name: (typeof PROXY_FAULTS)[number]; worker: number; command: FaultTargetCommand; forMs: number }
  | { name: "redis-pause" | "redis-oom" | "redis-kill"; when: FaultStart; forMs: number; servers?: ServerRange }
  | { name: "redis-restart"; when: FaultStart; keepsKeys: boolean; servers?: ServerRange }
  /**
   * Holds one reply until `forMs` after `command.fromMs`. This is too brief to be a fault, and only orders two jobs.
   * `meanwhile` is a clause that says what the other job does.
   */
  | { name: "pause-between"; worker: number; command: FaultTargetCommand; forMs: number; meanwhile: string }
  | { name: "redis-script-flush"; when: FaultStart }
  /** The replica misses the writes of the first `lagMs`. Then it takes the place of the primary. */
  | { name: "redis-failover"; when: FaultStart; lagMs: number }
  | ({ name: "written" } & SerializedFault);

/** False for a held reply, which only chooses one of the orders that also occur without a fault. */
export const isRealFault = ({ name }: Fault): boolean => name !== "pause-between";

export const faultStartAt = (atMs: number): FaultStart => ({ atMs });

export const nthCommand = (nth: number, names: string, fromMs = 0): FaultTargetCommand => ({ names, nth, fromMs });

export const formatMsAsSeconds = (ms: number): string => `${ms / 1_000} s`;

/**
 * How long a fault aimed at one Redis command stays armed. If it dropped a reply, the connection is reset when this
 * time ends.
 */
export const COMMAND_FAULT_WINDOW_MS = 3_000;

/** How long a fault must stay active, including the time that it waits for the Redis command it targets. */
function measureLengthMs(fault: Exclude<Fault, { name: "written" }>): number {
  // Keep the fault active for longer than the delay that it injects, because ending the fault releases the delayed
  // message.
  if ("command" in fault && fault.name !== "pause-between")
    return fault.forMs < COMMAND_FAULT_WINDOW_MS ? COMMAND_FAULT_WINDOW_MS : COMMAND_FAULT_WINDOW_MS + fault.forMs;
  if (fault.name === "redis-failover") return fault.lagMs + 100;
  return "forMs" in fault ? fault.forMs : 0;
}

/**
 * The shortest round into which a fault fits. 0 for a fault given as text, whose schedule already has a long enough
 * round.
 */
export function minRoundMsForFault(fault: Fault): number {
  if (fault.name === "written") return 0;
  const startMs = "command" in fault ? fault.command.fromMs : findEarliestMs(fault.when);
  return Math.ceil(startMs + Math.max(1, measureLengthMs(fault)));
}

function findEarliestMs(when: FaultStart): number {
  if ("atMs" in when) return when.atMs;
  return "afterMs" in when ? when.afterMs : 0;
}

export function serializeFault(fault: Fault): SerializedFault {
  if (fault.name === "written") return { plan: fault.plan, told: fault.told };
  const [parameters, happened] = effectOf(fault);
  const planOf = (start: string) => `${fault.name}(${[start, ...parameters].join(", ")})`;
  if (!("command" in fault)) {
    const { plan, told } = writtenMoment(fault.when);
    return { plan: planOf(plan), told: `${told}, ${happened}.` };
  }
  const { names, nth, fromMs } = fault.command;
  const waitsMs = measureLengthMs(fault);
  const command = `its ${ordinal(nth)} ${names.replace(/\|(\w+)$/, " or $1").replaceAll("|", ", ")}`;
  return {
    plan: planOf(`at=${fromMs}ms, nth=${nth}, command='${names}', target=client:${fault.worker}, for=${waitsMs}ms`),
    told: `Worker ${fault.worker} sent ${command}${fromMs === 0 ? "" : ` after ${formatMsAsSeconds(fromMs)}`}, and ${happened}.`,
  };
}

function effectOf(fault: Exclude<Fault, { name: "written" }>): [parameters: string[], happened: string] {
  const forMs = "forMs" in fault ? fault.forMs : 0;
  const [lasts, seconds] = [`for=${forMs}ms`, formatMsAsSeconds(forMs)];
  const worker = "worker" in fault ? fault.worker : 0;
  const servers = "servers" in fault ? fault.servers : undefined;
  const nodes = servers ? `node:${servers.from}..${servers.to}` : "";
  const [onServers, redis] = servers ? [[`target=${nodes}`], namesOf(servers)] : [[], "Redis"];
  switch (fault.name) {
    case "worker-stop":
      return [[`target=worker:${worker}`, lasts], `worker ${worker} paused for ${seconds}`];
    case "worker-kill":
      return [[`target=worker:${worker}`], `worker ${worker} died`];
    case "worker-terminate":
      return [[`target=worker:${worker}`], `worker ${worker} got SIGTERM`];
    case "worker-clock": {
      const [sign, way] = fault.stepMs > 0 ? ["+", "forward"] : ["-", "back"];
      const sizeMs = Math.abs(fault.stepMs);
      const happened = `worker ${worker}'s clock jumped ${way} by ${formatMsAsSeconds(sizeMs)}`;
      return [[`target=worker:${worker}`, `step=${sign}${sizeMs}ms`], happened];
    }
    case "latency":
      return [
        [`target=client:${worker}`, `base=${forMs}ms`, lasts],
        `all replies to worker ${worker} started arriving ${seconds} late`,
      ];
    case "reset":
      return [[`target=client:${worker}`, lasts], `worker ${worker}'s connections were reset for ${seconds}`];
    case "partition":
      return [[`a=client:${worker}`, `b=${nodes}`, lasts], `worker ${worker} could not reach ${redis} for ${seconds}`];
    case "delay-reply":
      return [[`base=${forMs}ms`], `got the reply ${seconds} late`];
    case "pause-between":
      return [[], `${fault.meanwhile} before the reply came, which needs no fault`];
    case "delay-request":
      return [[`delay=${forMs}ms`], `it reached Redis ${seconds} late`];
    case "error-reply":
      return [[], "got an error reply"];
    case "lose-reply":
      return [[], "the reply was lost"];
    case "reset-after-apply":
      return [[], "its connection was reset before the reply came"];
    case "redis-pause":
      return [[...onServers, lasts], `${redis} paused for ${seconds}`];
    case "redis-kill":
      return [[...onServers, lasts, "emptied=no"], `${redis} went down for ${seconds}`];
    case "redis-oom":
      return [[...onServers, lasts], `${redis} refused to write for ${seconds}`];
    case "redis-restart":
      return [
        [...onServers, `emptied=${fault.keepsKeys ? "no" : "yes"}`],
        `${redis} restarted ${fault.keepsKeys ? "with" : "without"} ${redis.startsWith("servers") ? "their" : "its"} keys`,
      ];
    case "redis-script-flush":
      return [[], "Redis forgot its scripts"];
    case "redis-failover":
      return [
        [`lag=${fault.lagMs}ms`, `for=${measureLengthMs(fault)}ms`],
        `the replica fell behind, and was promoted to primary ${formatMsAsSeconds(fault.lagMs)} later`,
      ];
  }
}

function writtenMoment(when: FaultStart): SerializedFault {
  if ("atMs" in when)
    return {
      plan: `at=${when.atMs}ms`,
      told: when.atMs === 0 ? "At the start" : `After ${formatMsAsSeconds(when.atMs)}`,
    };
  const nth = ordinal(when.nth);
  if ("command" in when) {
    const { command, next } = when;
    const told = next ? `Between its ${nth} ${command} and the next ${next}` : `At the ${nth} ${command}`;
    return { plan: `on=command(${command}), nth=${when.nth}`, told };
  }
  const { event, afterMs } = when;
  return {
    plan: `on=${event}, nth=${when.nth}${afterMs === 0 ? "" : `, after=${afterMs}ms`}`,
    told: `${afterMs === 0 ? "At" : `${afterMs} ms after`} the ${nth} ${event === "effect" ? "write of a job" : event}`,
  };
}

const ordinal = (nth: number): string => ["first", "second", "third", "fourth"][nth - 1] ?? `${nth}th`;

const namesOf = ({ from, to }: ServerRange) =>
  from === to ? `server ${from}` : `servers ${from} ${to - from === 1 ? "and" : "to"} ${to}`;
