// The import rules of the house. test/unit/import-rules.test.ts plants a violation of each and sees it refused.
const NODE_IO =
  "^(node:)?(fs|fs/promises|net|http|https|http2|tls|dgram|dns|child_process|cluster|worker_threads|readline|os|process)$";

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
          "^harness/((results|statistics|contracts)/|(lock/checks|converge/oracles)/registry[.]ts|app/finding-texts[.]ts)",
      },
    },
    {
      name: "engine-knows-no-workload-and-no-report",
      severity: "error",
      from: { path: "^harness/", pathNot: "^harness/cli/" },
      to: { path: "^(workloads|reports)/" },
    },
    {
      name: "cli-is-imported-by-nobody",
      severity: "error",
      from: { pathNot: "^harness/cli/" },
      to: { path: "^harness/cli/" },
    },
    {
      name: "the-lock-wing-does-not-see-the-replica-wing",
      severity: "error",
      from: { path: "^harness/lock/" },
      to: { path: "^harness/converge/" },
    },
    {
      name: "the-replica-wing-does-not-see-the-lock-wing",
      severity: "error",
      from: { path: "^harness/converge/" },
      to: { path: "^harness/lock/" },
    },
    {
      name: "the-app-wing-stands-on-the-lock-wing-alone",
      severity: "error",
      from: { path: "^harness/app/" },
      to: { path: "^harness/converge/" },
    },
    {
      name: "no-wing-sees-the-app-wing",
      severity: "error",
      from: { path: "^harness/(lock|converge)/" },
      to: { path: "^harness/app/" },
    },
    {
      name: "core-and-results-see-no-wing",
      severity: "error",
      from: { path: "^harness/(core|statistics|results)/" },
      to: { path: "^harness/(app|lock|converge|simulation)/" },
    },
    {
      // A contract may be a schema, from which its type is inferred.
      name: "contracts-import-only-contracts",
      severity: "error",
      from: { path: "^harness/contracts/" },
      to: { pathNot: "^(harness/contracts|node_modules/zod)/" },
    },
    {
      name: "checks-and-statistics-do-no-io",
      severity: "error",
      from: { path: "^harness/(lock/checks|statistics)/" },
      to: { path: NODE_IO, reachable: true },
    },
    {
      name: "checks-and-statistics-use-no-io-library",
      severity: "error",
      from: { path: "^harness/(lock/checks|statistics)/" },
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
