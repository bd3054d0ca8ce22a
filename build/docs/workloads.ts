import type { LockFamily } from "../../harness/contracts/module-ref.ts";
import type { Scenario } from "../../harness/contracts/scenario.ts";
import { faultProfiles } from "../../harness/faults/profiles.ts";
import { lockPresets } from "../../harness/lock/options.ts";
import { topologies } from "../../harness/redis/topologies/shapes.ts";
import { builtInReporters } from "../../reports/registry.ts";
import { crdtRegistry } from "../../workloads/crdts/registry.ts";
import { zoo } from "../../workloads/crdts/zoo.ts";
import { jobRegistry } from "../../workloads/jobs.ts";
import { labScenes } from "../../workloads/lab/registry.ts";
import { lockRegistry } from "../../workloads/locks/registry.ts";
import { queueRegistry } from "../../workloads/queues/registry.ts";
import { scenarioRegistry } from "../../workloads/scenarios/registry.ts";
import { code, page, sentence, table } from "./markdown.ts";

export function locksPage(): string {
  const rows = (family: LockFamily) =>
    lockRegistry
      .filter((lock) => lock.family === family)
      .map(({ name, summary, needsPackage }) => [code(name), summary, needsPackage ? code(needsPackage) : ""]);
  const broken = lockRegistry.filter(({ family }) => family === "broken");
  return page("Locks", "Names for `--lock`. [Choosing a lock](../locks.md) compares their kinds.", [
    `## Baselines\n\n${table(
      ["name", "what it is"],
      rows("control").map(([name = "", summary = ""]) => [name, summary]),
    )}`,
    `## Written for Holdfast\n\nThey are correct within the limits that each states.\n\n${table(
      ["name", "what it is"],
      rows("own").map(([name = "", summary = ""]) => [name, summary]),
    )}`,
    `## From npm\n\nHoldfast tests them as they are published. If a package is not installed, the command ends with exit code 69, and says how to install it.\n\n${table(["name", "what it is", "package"], rows("npm"))}`,
    `## Broken on purpose\n\nEach has a typical mistake. They show that the checks find it.\n\n${table(
      ["name", "the wrong assumption", "found by"],
      broken.map(({ name, summary, wrongThought, caughtBy }) => [
        code(name),
        wrongThought ?? summary,
        caughtBy ? `${code(caughtBy.check)} in ${code(caughtBy.scenario)}` : "",
      ]),
    )}`,
  ]);
}

export function crdtsPage(): string {
  const rows = (family: string) =>
    crdtRegistry
      .filter((crdt) => crdt.family === family)
      .map(({ name, summary, needsPackage, expected, found, caughtBy = [], cost }) => [
        code(name),
        summary,
        expected === "correct"
          ? found === undefined
            ? "converges"
            : `[defects were found](../defects.md#replicas): ${found}`
          : `breaks: ${caughtBy.map(code).join(", ")}`,
        needsPackage ? code(needsPackage) : (cost ?? ""),
      ]);
  const three = (family: string) => rows(family).map((row) => row.slice(0, 3));
  return page(
    "Replicated data types",
    "Names for `--crdt`. [Replicas](../guides/replicas.md) says how they are tested.",
    [
      `## Reference types\n\n${table(["name", "what it is", "result of a long run"], three("reference"))}`,
      `## What databases do\n\nThe policies of real databases, in the same schedules.\n\n${table(["name", "what it is", "result of a long run", "a write waits for"], rows("policy"))}`,
      `## Libraries\n\n${table(["name", "what it is", "result of a long run", "package"], rows("library"))}`,
      `## The zoo\n\nThese types are broken on purpose. Each has one typical mistake. \`harness converge --zoo\` runs them all.\n\n${table(
        ["name", "the wrong assumption", "found by"],
        Object.entries(zoo).map(([name, [, thought, ...oracles]]) => [
          code(`broken/${name}`),
          thought,
          oracles.map((oracle) => code(String(oracle))).join(", "),
        ]),
      )}`,
    ],
  );
}

export function queuesPage(): string {
  const named = (entries: readonly { name: string; summary: string }[]) =>
    table(
      ["name", "what it is"],
      entries.map(({ name, summary }) => [code(name), summary]),
    );
  return page("Queues, jobs, topologies and the rest", "The other names that `harness list` shows.", [
    `## Queues\n\nNames for \`--queue\`.\n\n${table(
      ["name", "what it is", "orders of acknowledgement", "package"],
      queueRegistry.map(({ name, summary, ack, needsPackage }) => [
        code(name),
        summary,
        ack.map(code).join(", "),
        needsPackage ? code(needsPackage) : "",
      ]),
    )}`,
    `## Jobs\n\nNames for \`--job\`.\n\n${named(jobRegistry)}`,
    `## Topologies\n\nNames for \`--topology\`.\n\n${named(topologies)}`,
    `## Fault profiles\n\nNames for \`--faults\`.\n\n${named(faultProfiles)}`,
    `## Presets\n\nNames for \`--preset\`. A preset sets the values of several options. Your own options override it.\n\n${table(
      ["name", "what it is", "its values"],
      lockPresets.map(({ name, summary, values }) => [
        code(name),
        summary,
        Object.entries(values)
          .map(([key, texts]) => code(`${key}: ${texts.join(", ")}`))
          .join(", "),
      ]),
    )}`,
    `## Reporters\n\nNames for \`--reporter\`.\n\n${table(
      ["name", "what it shows", "where"],
      builtInReporters.map(({ name, summary, writes }) => [code(name), summary, writes]),
    )}`,
    `## Scenes\n\nFor \`harness lab\`.\n\n${table(
      ["scene", "what happens"],
      labScenes.map(({ id, title }) => [code(id), sentence(title)]),
    )}`,
  ]);
}

export function matrixCasesPage(): string {
  return page(
    "Matrix cases",
    "Names for `--scenario` of `harness matrix`. Without this option, all cases run. If something that the case needs did not " +
      "happen, the verdict is *unknown*, never *held*. `harness matrix --dry-run` shows the faults.",
    scenarioRegistry.map(scenarioSection),
  );
}

function scenarioSection({ name, summary, correctLock, reach, premises = [] }: Scenario): string {
  return [
    `## ${name}`,
    `${sentence(summary)} With a correct lock: ${correctLock.charAt(0).toLowerCase()}${sentence(correctLock.slice(1))}`,
    `What must happen: ${reach.map((condition) => condition.name).join("; ")}.`,
    ...premises.map(
      (premise) =>
        `These findings do not count: ${code(premise.check)} (${premise.class}), because ${sentence(premise.why)}`,
    ),
  ].join("\n\n");
}
