import { ORACLES } from "../../harness/converge/oracles/registry.ts";
import { propertyOfOracle } from "../../harness/converge/properties.ts";
import type { LockPropertyChecker } from "../../harness/lock/checks/checker.ts";
import { progressChecker } from "../../harness/lock/checks/progress.ts";
import { lockCheckers } from "../../harness/lock/checks/registry.ts";
import { NO_LEAK } from "../../harness/lock/leaks/terms.ts";
import { LEAK_CLASSES, WAITER_CLASSES } from "../../harness/results/leak-classes.ts";
import { propertyDisplayName } from "../../reports/summary/properties.ts";
import { definitions, page, sentence } from "./markdown.ts";

const LOCK_PROPERTIES: readonly Pick<LockPropertyChecker, "property" | "classes">[] = [
  ...lockCheckers.map(({ property, classes }) => ({
    property,
    classes: property === progressChecker.property ? { ...classes, ...WAITER_CLASSES } : classes,
  })),
  { property: NO_LEAK, classes: LEAK_CLASSES },
];

export function checksPage(): string {
  return page(
    "Checks",
    "This page lists the findings that Holdfast can report, with the names used in results. A report explains each one, and adds the fix.",
    [
      "## Locks",
      "Findings are grouped by [property](verdicts.md#properties).",
      ...LOCK_PROPERTIES.flatMap(({ property, classes }) => [
        `### ${property}`,
        definitions(
          Object.entries(classes).map(([tag, { title, suspicion }]) => [
            tag,
            sentence(suspicion ? `${title} (warning)` : title),
          ]),
        ),
      ]),
      "## Replicas",
      "The checks for [replicas](replicas.md) are called _oracles_. Oracles run in the order below, and the first one that fails names " +
        "the finding. Oracles marked as sampled run in only some schedules, unless you pass `--oracles all`.",
      definitions(
        ORACLES.map(({ name, summary, tier }) => [
          name,
          `${summary} (property: ${propertyDisplayName(propertyOfOracle(name))}${tier === "deep" ? "; sampled" : ""})`,
        ]),
      ),
    ],
  );
}
