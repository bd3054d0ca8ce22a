import type { Result } from "../../harness/results/result-schema.ts";
import type { ReportDocument } from "../document.ts";
import { appDocument } from "./app.ts";
import { benchDocument } from "./bench.ts";
import { compareDocument } from "./compare.ts";
import { convergeDocument } from "./converge.ts";
import { exploreDocument } from "./explore.ts";
import { lockDocument } from "./lock.ts";
import { matrixDocument } from "./matrix.ts";
import { simulationDocument } from "./simulation.ts";
import { suiteDocument } from "./simulation-suite.ts";
import { sweepDocument } from "./sweep.ts";

export function documentOf(result: Result): ReportDocument {
  switch (result.kind) {
    case "app":
      return appDocument(result);
    case "bench":
      return benchDocument(result);
    case "compare":
      return compareDocument(result);
    case "converge":
      return convergeDocument(result);
    case "explore":
      return exploreDocument(result);
    case "lock":
      return result.sweep ? sweepDocument(result, result.sweep) : lockDocument(result);
    case "simulation":
      return result.simulations ? suiteDocument(result, result.simulations) : simulationDocument(result);
    case "matrix":
      return matrixDocument(result);
  }
}
