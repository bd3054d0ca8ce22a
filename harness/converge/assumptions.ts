// Lists the conditions that a pass would rest on, but that the definition does not declare. Each makes the verdict UNKNOWN.
import type { ConvergeCrdt } from "../results/converge-schema.ts";
import type { Property } from "../verdict/property.ts";
import type { EvidenceCounter } from "./world/coverage.ts";

/** For each counter that shows a condition: the condition, and the line that declares it. */
const CONDITIONS: Readonly<Partial<Record<EvidenceCounter, string>>> = {
  "messages with assumed delivery":
    "The run passes only if your transport never loses a message of send(), even while a replica is offline. If so, add `network: { survivesLoss: false }`. Otherwise add `sync`, or test losses with `survivesLoss: true`.",
  "written values that a sync replaced":
    "A sync replaced a value that the only writer had written. If your code is meant to do that, add `syncChangesView: true`.",
};

export function listUndeclaredAssumptions({ name: arm, evidence = {} }: ConvergeCrdt): Property[] {
  const message = Object.entries(CONDITIONS)
    .flatMap(([counter, text]) => (counter in evidence ? text : []))
    .join(" ");
  return message === "" ? [] : [{ name: "assumptions", arm, state: "not tested", message }];
}
