import type { PlannedFault } from "../contracts/fault.ts";
import type { FaultNetwork, Injection, SystemUnderTest } from "../faults/fault.ts";
import { injectFault } from "../faults/inject.ts";
import type { ProxyCore } from "../faults/proxy/proxy-core.ts";
import type { ServerFaultName } from "../faults/registry.ts";
import type { RunningTopology } from "../redis/topologies/topology.ts";
import { type FaultContext, readFaults, type TestedFault } from "./read-faults.ts";
import { refusal } from "./refusal.ts";

interface Setting extends Pick<FaultContext, "servers" | "options" | "tellsServersApart"> {
  topology: RunningTopology;
  proxy: ProxyCore;
  /** What to do when the proxy reports a watched command, by the id of the watch. */
  watches: Map<string, () => void>;
}

/** A fault from the call of `fault` until it is healed. */
interface Started extends TestedFault {
  /** Undefined while it waits for its command. */
  injection?: Promise<Injection>;
  isWatching?: boolean;
  timer?: NodeJS.Timeout;
  ended?: Promise<void>;
}

/** Some faults of servers must know their duration in advance. Without `for=`, they hold this long at least. */
const UNTIL_HEALED_MS = 120_000;

/** During every other lasting fault of a server, Holdfast's own connection cannot write either. */
const LEAVE_TTLS_WRITABLE: ReadonlySet<string> = new Set<ServerFaultName>([
  "redis-oom",
  "redis-eviction",
  "redis-slow",
  "redis-failover",
]);

/** The faults of one `testRedis`. */
export class Faults {
  readonly #setting: Setting;
  readonly #system: SystemUnderTest;
  readonly #unhealed = new Map<string, Started>();
  /** Of the faults that have ended. */
  readonly #fired = new Set<string>();
  #count = 0;

  constructor(setting: Setting) {
    const { proxy, topology } = setting;
    const network: FaultNetwork = {
      setFault: (id, fault) => proxy.setFault(id, fault),
      clearFault: (id) => proxy.clearFault(id),
      redirect: async (node, to) => proxy.redirect(node, to),
    };
    this.#setting = setting;
    this.#system = { nodes: topology.nodes, topology, workers: [], network };
  }

  /** Returns the ids of the faults. If one cannot be started, none is in effect. */
  async start(text: unknown, aim: Pick<FaultContext, "clients" | "client">): Promise<string[]> {
    await this.#endings();
    const ids: string[] = [];
    try {
      for (const { definition, planned } of readFaults(text, { ...this.#setting, ...aim })) {
        const fault: Started = { definition, planned: { ...planned, id: `f${++this.#count}` } };
        this.#refuseSecond(fault);
        ids.push(fault.planned.id);
        this.#unhealed.set(fault.planned.id, fault);
        await (planned.trigger.kind === "on" ? this.#arm(fault, planned.trigger) : this.#inject(fault));
      }
      return ids;
    } catch (error) {
      await this.heal(ids).catch(() => {});
      throw error;
    }
  }

  /** Heals these faults, or all. Also throws what went wrong while no call was waiting for it. */
  async heal(ids: readonly string[] = [...this.#unhealed.keys()]): Promise<void> {
    const errors: unknown[] = [];
    for (const id of ids.toReversed()) {
      const fault = this.#unhealed.get(id);
      if (!fault) continue;
      await this.#end(fault).catch((error: unknown) => errors.push(error));
      this.#setting.proxy.resetLeftBy(id);
      this.#unhealed.delete(id);
    }
    if (errors.length > 0) throw errors[0];
  }

  haveFired(ids: readonly string[]): boolean {
    return ids.every((id) => {
      const fault = this.#unhealed.get(id);
      if (this.#fired.has(id) || !fault?.injection) return this.#fired.has(id);
      if (!("command" in fault.definition.parameters)) return true;
      return this.#setting.proxy.stats().faults.some((one) => one.id === id && one.commands > 0);
    });
  }

  /** The name of a fault in effect that keeps TTLs from being changed. */
  async blockingTtls(): Promise<string | undefined> {
    await this.#endings();
    return [...this.#unhealed.values()].find(
      ({ definition: { name, group, lasts }, injection, ended }) =>
        group === "redis" && lasts && injection && !ended && !LEAVE_TTLS_WRITABLE.has(name),
    )?.definition.name;
  }

  /** A server may still be starting again after a fault whose time was up. */
  async #endings(): Promise<void> {
    await Promise.allSettled([...this.#unhealed.values()].map(({ ended }) => ended));
  }

  /** Healing the second would restore the settings of the first, which would then never end. */
  #refuseSecond({ definition: { name, group, lasts }, planned: { targets } }: Started): void {
    if (group !== "redis" || !lasts) return;
    for (const { planned, ended } of this.#unhealed.values()) {
      const shared = planned.name === name && !ended && planned.targets.find((target) => targets.includes(target));
      if (shared) throw refusal(`${shared} has ${name} already. Heal that one first.`);
    }
  }

  async #inject(fault: Started): Promise<void> {
    const { definition, planned } = fault;
    fault.injection = injectFault(definition, this.#system, { forMs: UNTIL_HEALED_MS, ...planned });
    await fault.injection;
    if (planned.forMs === undefined || fault.ended) return;
    fault.timer = setTimeout(() => this.#end(fault).catch(() => {}), planned.forMs);
  }

  async #arm(fault: Started, trigger: Extract<PlannedFault["trigger"], { kind: "on" }>): Promise<void> {
    const { proxy, watches } = this.#setting;
    const { id, targets } = fault.planned;
    const { event, command, keyPattern: key, nth, afterMs } = trigger;
    const fire = async () => {
      await this.#inject(fault).catch(() => {});
      await this.#unwatch(fault);
    };
    watches.set(watchId(id), () => {
      fault.timer = setTimeout(fire, afterMs);
    });
    fault.isWatching = true;
    const watch = { command, key, nth, targets, extension: event === "extend", holdsReplies: afterMs === 0 };
    await proxy.setWatch(watchId(id), watch);
  }

  async #unwatch(fault: Started): Promise<void> {
    if (!fault.isWatching) return;
    fault.isWatching = false;
    this.#setting.watches.delete(watchId(fault.planned.id));
    await this.#setting.proxy.clearFault(watchId(fault.planned.id));
  }

  #end(fault: Started): Promise<void> {
    fault.ended ??= (async () => {
      clearTimeout(fault.timer);
      if (this.haveFired([fault.planned.id])) this.#fired.add(fault.planned.id);
      await this.#unwatch(fault);
      await (await fault.injection)?.heal?.();
    })();
    return fault.ended;
  }
}

const watchId = (faultId: string): string => `${faultId}-watch`;
