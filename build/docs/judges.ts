import { ORACLES } from "../../harness/converge/oracles/registry.ts";

import { propertyOfOracle } from "../../harness/converge/properties.ts";
import { checkers } from "../../harness/lock/checks/registry.ts";
import { zoo } from "../../workloads/crdts/zoo.ts";

import { code, page, sentence, table } from "./markdown.ts";

export function checksPage(): string {
  return page(
    "Checks",
    "Every kind of finding, below its property. A kind with a fix is a cause. The others get their cause from the events, if these show one. [Verdicts](verdicts.md) says how a verdict is reached.",
    checkers.flatMap(({ property, violatedWhen, classes }) => [
      `## ${property}`,
      `Violated when: ${sentence(violatedWhen)}`,
      ...Object.entries(classes).flatMap(([tag, { title, why, fix, suspicion }]) => [
        `### ${tag}`,
        `**${sentence(title)}** ${why}${suspicion ? " This is a warning." : ""}`,
        ...(fix === undefined ? [] : [`Fix: ${fix}`]),
      ]),
    ]),
  );
}

const tiers: Readonly<Record<string, string>> = {
  step: "after every step",
  end: "at the end of every schedule",
  deep: "in a drawn part of the schedules",
};

export function oraclesPage(): string {
  const mutantsOf = (oracle: string) =>
    Object.entries(zoo).flatMap(([name, [, , ...oracles]]) => (oracles.some((one) => one === oracle) ? [name] : []));
  return page(
    "Oracles",
    "What judges replicas, in the order in which they are asked: the first that speaks gives a failure its name. [Replicas](replicas.md#properties) says what they compare with.",
    [
      table(
        ["oracle", "it speaks when", "property", "asked", "in the zoo it catches"],
        ORACLES.map(({ name, summary, tier }) => [
          code(name),
          summary,
          propertyOfOracle(name),
          tiers[tier] ?? tier,
          mutantsOf(name).map(code).join(", "),
        ]),
      ),
    ],
  );
}
