// The files that `harness init` makes from a run of `harness app`.
import { existsSync } from "node:fs";
import { join, relative, sep } from "node:path";
import { stringify } from "yaml";
import { readPostgresSetup } from "../../api/app/postgres.ts";
import { appTable } from "../../api/app/request.ts";
import type { GivenToApp } from "../../api/app/stored-options.ts";
import { describeApp, SERVICE_OPTIONS } from "../../api/app/virtual/read-options.ts";
import { chooseFaults } from "../../app/virtual/faults.ts";
import { flagName, resolveOptions, shellCommand } from "../../core/config/option.ts";
import { SECRET_MARK } from "../../core/secrets.ts";
import type { Template } from "./templates.ts";

/** @param folder where the file goes. The run was started in `cwd` */
export function makeSimulationFile({ options, command }: GivenToApp, cwd: string, folder: string): Template {
  const wayTo = (path: string) => relative(folder, join(cwd, path)).replaceAll(sep, "/");
  const { postgres, ...app } = describeApp(options, command);
  const { onlyFaults, skipFaults } = options;
  const { values } = resolveOptions(appTable, [{ kind: "flag", nameOf: flagName, texts: { onlyFaults, skipFaults } }]);
  const setup = typeof postgres === "string" ? readPostgresSetup(postgres, cwd) : undefined;
  const definition = {
    postgres: typeof setup === "string" ? `./${wayTo(setup)}` : setup,
    faults: options.faults?.join() === "none" ? "none" : chooseFaults(values.onlyFaults, values.skipFaults),
  };
  const format = (fields: object, indent: string) =>
    Object.entries(fields)
      .filter(([, value]) => value !== undefined)
      .map(
        ([name, value]) =>
          `${indent}${name}: ${Array.isArray(value) ? `[${value.map((one) => JSON.stringify(one)).join(", ")}]` : JSON.stringify(value)},`,
      )
      .join("\n");
  const contents = `import { defineSimulation, simulateApp } from "holdfast";

export default defineSimulation(
  async (sim) => {
    // Stand-ins for other services go here: sim.service("pay.example", () => Response.json({ ok: true }));

    // This starts the program, gives it work under faults, and judges it as harness app does.
    await simulateApp(sim, {
${format({ cwd: wayTo(".") || undefined, ...app }, "      ")}
    });

    // The faults are healed, and the processes still run. Assert here what else must hold.
  },
  {
${format(definition, "    ")}
  },
);
`;
  return { path: "service.sim.mjs", does: "the latest run of harness app, as a simulation", contents };
}

/** By the lock file: how a workflow installs the packages. */
const INSTALLS = {
  "pnpm-lock.yaml": "corepack enable && pnpm install --frozen-lockfile",
  "yarn.lock": "corepack enable && yarn install --frozen-lockfile",
  "package-lock.json": "npm ci",
};

// --no-install: if holdfast is missing in package.json, npx must not fetch another package named "harness".
const HARNESS = "npx --no-install harness";
const REPORTS = "--reporter terminal,html,github";

export function makeServiceWorkflow({ options, command }: GivenToApp, cwd: string, hasBuild: boolean): Template {
  const flags = [...SERVICE_OPTIONS, "postgres", "skipFaults"].flatMap((key) =>
    (options[key] ?? []).flatMap((text) =>
      key === "http" ? [text === "false" ? "--no-http" : "--http"] : [`--${flagName(key)}`, text],
    ),
  );
  const secrets = new Set([...[...flags, ...command].join(" ").matchAll(SECRET_MARK)].map(([, name]) => name!));
  const runApp = (name: string, more: string) => ({
    name,
    if: "success() || failure()",
    run: [HARNESS, "app", more, shellCommand(flags), REPORTS, command.length > 0 && `-- ${shellCommand(command)}`]
      .filter(Boolean)
      .join(" "),
  });
  const install = Object.entries(INSTALLS).find(([file]) => existsSync(join(cwd, file)))?.[1] ?? "npm install";
  const makeJob = (name: string, when: string, minutes: number, steps: object[]) => ({
    if: when,
    "runs-on": "ubuntu-latest",
    "timeout-minutes": minutes,
    steps: [
      { uses: "actions/checkout@v5" },
      { uses: "actions/setup-node@v5", with: { "node-version": 24, "package-manager-cache": false } },
      { run: install },
      ...(hasBuild ? [{ run: "npm run build" }] : []),
      ...steps,
      { uses: "actions/upload-artifact@v6", if: "always()", with: { name, path: "harness-results" } },
    ],
  });
  const replayAll = `status=0
for file in counterexamples/*.json; do
  [ -e "$file" ] || continue
  ${HARNESS} replay "$file" ${REPORTS} || status=1
done
exit "$status"
`;
  const jobs = {
    gate: makeJob("gate", "github.event_name == 'pull_request' || github.event_name == 'push'", 15, [
      { name: "The counterexamples that were copied into the folder counterexamples", run: replayAll },
      runApp("The service in virtual time, with the same schedules each time", "--virtual --seed 1 --schedules 400"),
    ]),
    nightly: makeJob("nightly", "github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'", 60, [
      runApp("A long search with a new seed", "--virtual --time 20m"),
      // A scenario runs only in virtual time.
      ...(options.scenario ? [] : [runApp("The service on a real Redis", "")]),
    ]),
  };
  const workflow = {
    name: "Holdfast",
    on: { pull_request: {}, push: { branches: ["main"] }, schedule: [{ cron: "17 3 * * *" }], workflow_dispatch: {} },
    permissions: { contents: "read" },
    ...(secrets.size > 0 && { env: Object.fromEntries([...secrets].map((name) => [name, `\${{ secrets.${name} }}`])) }),
    jobs,
  };
  return {
    path: ".github/workflows/holdfast.yml",
    does: `tests the service in virtual time for each pull request, and longer${options.scenario ? "" : " and for real"} each night`,
    contents: stringify(workflow, { lineWidth: 0, aliasDuplicateObjects: false }),
  };
}
