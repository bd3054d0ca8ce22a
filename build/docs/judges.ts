import { ORACLES } from "../../harness/converge/oracles/registry.ts";
import { propertyOfOracle } from "../../harness/converge/properties.ts";
import { checkRegistry } from "../../harness/lock/checks/registry.ts";
import { zoo } from "../../workloads/crdts/zoo.ts";
import { code, page, sentence, table } from "./markdown.ts";

export function checksPage(): string {
  return page(
    "Checks",
    "Every kind of finding: what happened, why, and what helps. [checks.md](../checks.md) says how the checks judge.",
    checkRegistry.flatMap(({ name, summary, classes, needsTrace }) => [
      `## ${name}`,
      `${sentence(summary)}${needsTrace ? " This check needs a command trace (`--trace`)." : ""}`,
      ...Object.entries(classes).flatMap(([kind, { title, why, fix }]) => [
        `### ${name}: ${kind}`,
        `**${sentence(title)}** ${why}`,
        `What helps: ${fix}`,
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
    "What judges replicas, in the order in which they are asked: the first that speaks gives a failure its name. [Replicas](../replicas.md#properties) says what they compare with.",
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
