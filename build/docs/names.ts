import { faultProfiles } from "../../harness/faults/profiles.ts";
import { lockPresets } from "../../harness/lock/options.ts";
import { topologies } from "../../harness/redis/topologies/shapes.ts";
import { builtInReporters } from "../../reports/registry.ts";
import { crdtRegistry } from "../../workloads/crdts/registry.ts";
import { jobRegistry } from "../../workloads/jobs.ts";
import { lockRegistry } from "../../workloads/locks/registry.ts";
import { scenarioRegistry } from "../../workloads/matrix-cases/registry.ts";
import { queueRegistry } from "../../workloads/queues/registry.ts";
import { code, definitions, page } from "./markdown.ts";
import { simulatedRedisSection } from "./simulated-redis.ts";

interface Entry {
  name: string;
  summary: string;
}

export function namesPage(): string {
  return page(
    "Built-in names",
    "`harness list` prints these lists, along with deliberately broken locks and CRDTs that test Holdfast's own checks. " +
      "Third-party libraries must be installed separately.",
    [
      section(
        "Locks",
        "--lock",
        lockRegistry.filter(({ family }) => family !== "broken"),
      ),
      section("Queues", "--queue", queueRegistry),
      section("Jobs", "--job", jobRegistry),
      section("Topologies", "--topology", topologies),
      section("Fault profiles", "--faults", faultProfiles),
      section("Presets", "--preset", lockPresets),
      section("Matrix cases", "harness matrix --scenario", scenarioRegistry),
      "`harness matrix --dry-run` also prints each case's faults, and what a correct lock must do.",
      section("Replicated data types", "--crdt", listDataTypes()),
      section(
        "Reporters",
        "--reporter",
        builtInReporters.map(({ name, summary, writes }) => ({ name, summary: `${summary} (${writes})` })),
      ),
      simulatedRedisSection(),
    ],
  );
}

const listDataTypes = (): Entry[] =>
  crdtRegistry
    .filter(({ name }) => !name.startsWith("broken/"))
    .map(({ name, summary, expected }) => ({
      name,
      summary: expected === "correct" ? summary : `${summary} (expected to fail)`,
    }));

const section = (title: string, flag: string, entries: readonly Entry[]): string =>
  [`## ${title}`, `Values for ${code(flag)}:`, definitions(entries.map(({ name, summary }) => [name, summary]))].join(
    "\n\n",
  );
