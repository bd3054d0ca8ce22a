import type { PlannedFault } from "../contracts/fault.ts";
import type { FaultDefinition, Injection, SystemUnderTest } from "./fault.ts";
import { withDefaults } from "./plan-language/parse.ts";

/** Starts a fault now: on the proxy if it is one of the network, otherwise by its own code. */
export async function injectFault(
  definition: FaultDefinition,
  system: SystemUnderTest,
  fault: PlannedFault,
): Promise<Injection> {
  if ("inject" in definition) {
    return definition.inject(system, { ...fault, parameters: withDefaults(definition, fault.parameters) });
  }
  const { network } = system;
  if (!network) throw new Error(`${fault.name} needs the fault proxy, and this run has none`);
  const { atNs: injectedAtNs } = await network.setFault(fault.id, fault);
  if (!definition.lasts) return { injectedAtNs };
  return { injectedAtNs, heal: async () => (await network.clearFault(fault.id)).atNs };
}
