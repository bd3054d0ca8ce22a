// The import rules. test/build/import-rules.test.ts plants a violation of each and sees it refused.
const NODE_IO =
  "^(node:)?(fs|fs/promises|net|http|https|http2|tls|dgram|dns|child_process|cluster|worker_threads|readline|os|process)$";

const SUBJECTS = "lock|jobs|races|converge";
const ENGINE_PARTS = "^harness/(simulation|service|search|traffic|faults|redis|postgres)/";
const HISTORY_MIGRATIONS = "^harness/results/migrate/(app-)?history\\.ts$";

/** @type {import('dependency-cruiser').IConfiguration} */
module.exports = {
  forbidden: [
    {
      name: "no-circular",
      severity: "error",
      from: {},
      to: { circular: true },
    },
    { name: "not-to-unresolvable", severity: "error", from: {}, to: { couldNotResolve: true } },
    {
      name: "workloads-see-only-contracts",
      severity: "error",
      from: { path: "^workloads/" },
      to: { path: "^(harness|reports)/", pathNot: "^harness/contracts/" },
    },
    {
      // The registries explain what a finding means.
      name: "reports-see-only-results-and-statistics",
      severity: "error",
      from: { path: "^reports/" },
      to: {
        path: "^(harness|workloads)/",
        pathNot:
          "^harness/((results|statistics|contracts|verdict)/|(lock/checks|converge/oracles)/registry[.]ts|(jobs/(result/finding-texts|findings|situations)|converge/oracles/diagnosis|core/(collections|words|config/units))[.]ts)",
      },
    },
    {
      name: "engine-knows-no-workload-and-no-report",
      severity: "error",
      from: { path: "^harness/", pathNot: "^harness/(cli|api|commands)/" },
      to: { path: "^(workloads|reports)/" },
    },
    {
      name: "cli-is-imported-by-nobody",
      severity: "error",
      from: { pathNot: "^harness/cli/" },
      to: { path: "^harness/cli/" },
    },
    {
      name: "only-the-command-line-imports-the-api",
      severity: "error",
      from: { pathNot: "^harness/(cli|api)/" },
      to: { path: "^harness/api/" },
    },
    {
      name: "only-the-command-line-and-the-api-import-commands",
      severity: "error",
      from: { pathNot: "^harness/(cli|api|commands)/" },
      to: { path: "^harness/commands/" },
    },
    {
      name: "no-subject-imports-another",
      severity: "error",
      from: { path: "^harness/(lock|races|converge)/" },
      to: { path: `^harness/(${SUBJECTS})/`, pathNot: "^harness/$1/" },
    },
    {
      // The test of jobs uses the holds, baselines and controls of the race search.
      name: "jobs-import-only-races",
      severity: "error",
      from: { path: "^harness/jobs/" },
      to: { path: "^harness/(lock|converge)/" },
    },
    {
      name: "shared-parts-know-no-subject",
      severity: "error",
      from: { path: "^harness/", pathNot: `^harness/(cli|api|commands|${SUBJECTS})/` },
      to: { path: `^harness/(${SUBJECTS})/` },
    },
    {
      name: "core-and-results-know-no-engine",
      severity: "error",
      from: { path: "^harness/(core|statistics|results|verdict)/", pathNot: HISTORY_MIGRATIONS },
      to: { path: ENGINE_PARTS },
    },
    {
      // An upgraded history must have today's events, and today's effects of each fault. A copy of either would drift.
      name: "history-migrations-know-only-events-and-faults",
      severity: "error",
      from: { path: HISTORY_MIGRATIONS },
      to: { path: ENGINE_PARTS, pathNot: "^harness/(service/record/events|faults/registry)\\.ts$" },
    },
    {
      name: "history-and-redis-know-no-faults",
      severity: "error",
      from: { path: "^harness/(history|redis)/" },
      to: { path: "^harness/faults/" },
    },
    {
      name: "real-runs-know-no-simulation",
      severity: "error",
      from: {
        path: "^harness/(postgres|redis|traffic|search|service|jobs|races)/",
        pathNot: "^harness/(service|jobs|races)/virtual/",
      },
      to: { path: "^harness/(simulation|service/virtual)/" },
    },
    {
      name: "servers-know-no-search",
      severity: "error",
      from: { path: "^harness/(postgres|redis|faults|traffic)/" },
      to: { path: "^harness/(search|service)/" },
    },
    {
      name: "searches-know-no-program",
      severity: "error",
      from: { path: "^harness/(search|simulation)/" },
      to: { path: "^harness/service/" },
    },
    {
      // A contract may be a schema, from which its type is inferred.
      name: "contracts-import-only-contracts",
      severity: "error",
      from: { path: "^harness/contracts/" },
      to: { pathNot: "^(harness/contracts|node_modules/zod)/" },
    },
    {
      // No diagnosis, and no guess about locks or queues, can change a verdict.
      name: "app-judge-reads-only-its-record",
      severity: "error",
      from: { path: "^harness/jobs/judge/" },
      to: { pathNot: "^harness/(jobs/judge/|verdict/|core/(collections|words)[.]ts)" },
    },
    {
      name: "scenarios-are-played-and-judged-on-any-testbed",
      severity: "error",
      from: { path: "^harness/(races/(play[.]ts|judge/)|service/scenario/)" },
      to: { path: "^harness/(races/(virtual|real|search)|service/host)/" },
    },
    {
      // The user's programs start in sandbox/programs.ts. The other files here start only Holdfast's own processes and
      // tools.
      name: "only-launchers-start-processes",
      severity: "error",
      from: {
        pathNot:
          "^harness/(sandbox/|core/(supervisor/|(node-child|run-command|load-module|process-state)[.]ts)|test-redis/|commands/version[.]ts|converge/(adapter/named-pipes|replicas/network-guard)[.]ts|service/host/preload/)",
      },
      to: { path: "^((node:)?child_process$|node_modules/execa/)", dependencyTypesNot: ["type-only"] },
    },
    {
      name: "checks-and-statistics-do-no-io",
      severity: "error",
      from: { path: "^harness/(lock/checks|statistics|verdict)/" },
      to: { path: NODE_IO, reachable: true },
    },
    {
      name: "checks-and-statistics-use-no-io-library",
      severity: "error",
      from: { path: "^harness/(lock/checks|statistics|verdict)/" },
      to: { path: "node_modules/(ioredis|execa|jiti|yargs|bullmq)/", reachable: true },
    },
  ],
  options: {
    doNotFollow: { path: "node_modules" },
    tsPreCompilationDeps: true,
    tsConfig: { fileName: "tsconfig.json" },
    enhancedResolveOptions: {
      exportsFields: ["exports"],
      conditionNames: ["import", "require", "node", "default", "types"],
    },
  },
};
