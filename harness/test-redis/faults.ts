import { driveFaults, type FaultDriver } from "../faults/driver.ts";
import type { FaultDefinition, FaultNetwork, SystemUnderTest } from "../faults/fault.ts";
import type { ProxyCore } from "../faults/proxy/proxy-core.ts";
import type { RunningTopology } from "../redis/topologies/topology.ts";
import { type FaultContext, LONGEST_MS, readFaults, type TestedFault } from "./read-faults.ts";
import { refusal } from "./refusal.ts";

interface Setting extends Pick<FaultContext, "servers" | "options" | "tellsServersApart"> {
  topology: RunningTopology;
  proxy: ProxyCore;
  /** What to do when the proxy reports a watched command, by the id of the watch. */
  watches: Map<string, () => void>;
}

/** A fault from the call of `fault` until it is healed. */
interface Started extends TestedFault {
  driver: FaultDriver;
  ending: AbortController;
  errors: unknown[];
  /** From the first call of `heal` on. */
  healed?: Promise<void>;
}

/** Some faults of servers must know their duration in advance. Without `for=`, they hold this long at least. */
const UNTIL_HEALED_MS = 120_000;

const leavesTtlsWritable = ({ definition }: Started): boolean =>
  "inject" in definition && definition.leavesTtlsWritable === true;

/** The faults of one `testRedis`. Each has a driver, so that it can be healed by itself. */
export class Faults {
  readonly #setting: Setting;
  readonly #system: SystemUnderTest;
  readonly #unhealed = new Map<string, Started>();
  /** Of the faults that have ended. */
  readonly #fired = new Set<string>();
  #count = 0;

  constructor(setting: Setting) {
    const { proxy, topology, watches } = setting;
    const network: FaultNetwork = {
      setFault: (id, fault) => proxy.setFault(id, fault),
      clearFault: (id) => {
        // The proxy forgets what a fault has met.
        if (this.haveFired([id])) this.#fired.add(id);
        return proxy.clearFault(id);
      },
      redirect: async (node, to) => proxy.redirect(node, to),
      async onCommand(id, watch, onApplied) {
        watches.set(id, onApplied);
        await proxy.setWatch(id, watch);
        return async () => {
          watches.delete(id);
          await proxy.clearFault(id);
        };
      },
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
        this.#refuseSecond({ definition, planned });
        const id = `f${++this.#count}`;
        ids.push(id);
        await this.#drive({ definition, planned: { ...planned, id } });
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
      fault.healed ??= this.#end(fault);
      await fault.healed;
      errors.push(...fault.errors);
      if (this.haveFired([id])) this.#fired.add(id);
      this.#setting.proxy.resetLeftBy(id);
      this.#unhealed.delete(id);
    }
    if (errors.length > 0) throw errors[0];
  }

  haveFired(ids: readonly string[]): boolean {
    return ids.every((id) => {
      const fault = this.#unhealed.get(id);
      if (this.#fired.has(id) || !fault || !hasBegun(fault)) return this.#fired.has(id);
      if (!("command" in fault.definition.parameters)) return true;
      return this.#setting.proxy.stats().faults.some((one) => one.id === id && one.commands > 0);
    });
  }

  /** The name of a fault in effect that keeps TTLs from being changed. */
  async blockingTtls(): Promise<string | undefined> {
    await this.#endings();
    return [...this.#unhealed.values()].find(
      (fault) => holdsServer(fault) && hasBegun(fault) && !endOf(fault) && !leavesTtlsWritable(fault),
    )?.definition.name;
  }

  /** A server may still be starting again after a fault whose time was up. */
  async #endings(): Promise<void> {
    await Promise.allSettled([...this.#unhealed.values()].map(endOf));
  }

  /** Healing the second would restore the settings of the first, which would then never end. */
  #refuseSecond(second: TestedFault): void {
    if (!holdsServer(second)) return;
    const { name, targets } = second.planned;
    for (const first of this.#unhealed.values()) {
      if (first.planned.name !== name || endOf(first)) continue;
      const shared = first.planned.targets.find((target) => targets.includes(target));
      if (shared) throw refusal(`${shared} already has an active ${name} fault. Heal that fault first.`);
    }
  }

  async #end({ driver, planned, ending }: Started): Promise<void> {
    ending.abort();
    await Promise.all([driver.progress(planned).injection, driver.allOver()]);
    await driver.healAll();
  }

  async #drive({ definition, planned }: TestedFault): Promise<void> {
    const ending = new AbortController();
    const errors: unknown[] = [];
    const driver = driveFaults({
      faults: [planned],
      definitionOf: () => withDuration(definition),
      system: this.#system,
      onError: (error) => errors.push(error),
      roundMs: LONGEST_MS,
      signal: ending.signal,
    });
    this.#unhealed.set(planned.id, { definition, planned, driver, ending, errors });
    await driver.injectInitial();
    driver.start();
    // A load does not wait for a slow injection. A test does.
    await driver.progress(planned).injection;
    if (errors.length > 0) throw errors[0];
  }
}

const holdsServer = ({ definition: { group, lasts } }: TestedFault): boolean => group === "redis" && lasts;

/** False while it waits for its command. */
const hasBegun = ({ driver, planned }: Started): boolean => driver.progress(planned).injection !== undefined;

/** Undefined: neither the test nor its `for=` has ended it. */
const endOf = ({ driver, planned, healed }: Started) => healed ?? driver.progress(planned).healing;

function withDuration(definition: FaultDefinition): FaultDefinition {
  if (!("inject" in definition)) return definition;
  return { ...definition, inject: (system, fault) => definition.inject(system, { forMs: UNTIL_HEALED_MS, ...fault }) };
}
