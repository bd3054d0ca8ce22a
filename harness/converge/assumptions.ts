// Lists the assumptions that a verdict depends on, such as "this exception was a deliberate rejection", so that the report can state
// them.
import type { ConvergeCrdt } from "../results/converge-schema.ts";
import type { Assumption } from "../verdict/property.ts";
import type { EvidenceCounter } from "./world/coverage.ts";

interface AssumptionRule extends Omit<Assumption, "message"> {
  /** The coverage counter that triggers this assumption. It is reported only if the counter is above zero. */
  unit: EvidenceCounter;
  describe(subject: string, times: string): string;
}

const RULES: readonly AssumptionRule[] = [
  {
    unit: "exceptions under clock skew",
    name: "drift guard",
    override: "maxClockSkewMs",
    describe: (subject, times) =>
      `${subject} threw while the clocks differed (${times} times). A call that succeeded once they agreed was taken for a drift guard, and not for a crash.`,
  },
  {
    unit: "changes taken for the work of a sync",
    name: "values from a sync",
    override: "syncChangesView",
    describe: (subject, times) =>
      `A sync of ${subject} changed values in the only writer's view (in ${times} schedules). Holdfast assumed that these are ids, times or corrections from a server, and did not count them as violations of "own writes".`,
  },
  {
    unit: "rejected messages of an adapter",
    name: "resent messages",
    override: "test your transport with defineReplicas",
    describe: (subject, times) =>
      `${subject} rejected ${times} messages, and its transport sends their changes again. In this run, Holdfast did that.`,
  },
  {
    unit: "messages kept for an offline replica",
    name: "queued messages",
    override: "network.survivesLoss",
    describe: (subject) => `The transport of ${subject} queues messages for as long as a replica is offline.`,
  },
  {
    unit: "broadcasts replayed to a late joiner",
    name: "replayed broadcasts",
    override: "sync",
    describe: (subject) => `The transport of ${subject} replays all earlier broadcasts to a new replica.`,
  },
];

export function listAssumptions({ name: subject, evidence = {} }: ConvergeCrdt): Assumption[] {
  return RULES.flatMap(({ unit, name, override, describe }) => {
    const times = evidence[unit];
    return typeof times === "number" ? { name, message: describe(subject, times.toLocaleString("en")), override } : [];
  });
}
