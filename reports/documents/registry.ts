import { isSweepOfServers } from "../../harness/results/lock-schema.ts";
import type { Result } from "../../harness/results/result-schema.ts";
import { sortOutDefects } from "../defects/list.ts";
import type { ReportDocument } from "../document.ts";
import { buildAppReport } from "./app.ts";
import { buildBenchReport } from "./bench.ts";
import { buildCompareReport } from "./compare.ts";
import { buildConvergeReport } from "./converge.ts";
import { buildExploreReport } from "./explore.ts";
import { buildLockReport } from "./lock.ts";
import { buildMatrixReport } from "./matrix.ts";
import { buildSimulationReport } from "./simulation.ts";
import { buildSimulationSuiteReport } from "./simulation-suite.ts";
import { buildSweepReport } from "./sweep.ts";
import { buildServerSweepReport } from "./sweep-of-servers.ts";

export function buildReportDocument(result: Result): ReportDocument {
  const document = buildByKind(result);
  const { failing, others } = sortOutDefects(result);
  const accepted = {
    id: "findings",
    title: "Other findings",
    lead: "These are accepted or not guaranteed, so they do not fail the run.",
    notInTerminal: true,
    blocks: [{ defects: others }],
  };
  const about = result.kind === "lock" && result.simulated ? { about: "Simulated in virtual time" } : {};
  return {
    defects: failing,
    ...about,
    ...document,
    sections: [...(others.length > 0 ? [accepted] : []), ...document.sections],
  };
}

function buildByKind(result: Result): ReportDocument {
  switch (result.kind) {
    case "app":
      return buildAppReport(result);
    case "bench":
      return buildBenchReport(result);
    case "compare":
      return buildCompareReport(result);
    case "converge":
      return buildConvergeReport(result);
    case "explore":
      return buildExploreReport(result);
    case "lock":
      if (!result.sweep) return buildLockReport(result);
      return (isSweepOfServers(result.sweep.of) ? buildServerSweepReport : buildSweepReport)(result, result.sweep);
    case "simulation":
      return result.simulations
        ? buildSimulationSuiteReport(result, result.simulations)
        : buildSimulationReport(result);
    case "matrix":
      return buildMatrixReport(result);
  }
}
