// Lists the conditions that a pass would rest on, but that the definition does not declare. Each makes the verdict
// UNKNOWN.
import type { ConvergeCrdt } from "../results/converge-schema.ts";
import { ASSUMPTIONS_PROPERTY, type Property } from "../verdict/property.ts";
import type { EvidenceCounter } from "./world/coverage.ts";

/** For each counter that shows a condition: the condition, and the line that declares it. */
const CONDITIONS: Readonly<Partial<Record<EvidenceCounter, string>>> = {
  "messages with assumed delivery":
    "The run passes only if your transport never loses a message of send(), even while a replica is offline. If so, add `network: { survivesLoss: false }`. Otherwise add `sync`, or test losses with `survivesLoss: true`.",
  "written values that a sync replaced":
    "A sync replaced a value that the only writer had written. If your code is meant to do that, add `syncChangesView: true`.",
};

/** The evidence that says, for each action of an application, whether it ever changed a view. */
export const VISIBLE_ACTIONS = "visible actions";

export function listUndeclaredAssumptions({ name: arm, evidence = {}, assumptions = [] }: ConvergeCrdt): Property[] {
  const counted = Object.entries(CONDITIONS).flatMap(([counter, text]) => (counter in evidence ? text : []));
  const message = [...counted, ...assumptions, ...describeInvisibleActions(evidence)].join(" ");
  return message === "" ? [] : [{ name: ASSUMPTIONS_PROPERTY, arm, state: "not tested", message }];
}

/**
 * An action that no view shows is either broken, or its data is not compared. Other properties report actions that
 * never ran.
 */
function describeInvisibleActions(evidence: NonNullable<ConvergeCrdt["evidence"]>): string[] {
  const [completed, visible] = [Object(evidence.actions), Object(evidence[VISIBLE_ACTIONS])];
  const names = Object.keys(visible).filter((name) => completed[name] && !visible[name]);
  if (names.length === 0 || !("synced changes" in evidence)) return [];
  const calls = names.map((name) => `${name}()`).join(", ");
  return [
    `No view ever showed an effect of ${calls}. Fix the action, or add its data to view(). If it is meant to change nothing visible, add \`invisibleActions: ${JSON.stringify(names)}\`.`,
  ];
}
