// Every figure of `harness converge`.

import type { ConvergeResult } from "../converge-schema.ts";
import type { ValueFigure } from "./figure.ts";

export type ConvergeFigure = ValueFigure<ConvergeResult["crdts"][number]>;

export const convergeFigures = {
  schedules: {
    type: "value",
    name: "schedules",
    label: "Schedules/s",
    unit: "/s",
    better: "higher",
    threshold: 0.05,
    read: ({ mutant, schedulesPerSecond }) =>
      mutant === undefined && schedulesPerSecond > 0 ? schedulesPerSecond : undefined,
  },
} satisfies Record<string, ConvergeFigure>;

export const allConvergeFigures: readonly ConvergeFigure[] = Object.values(convergeFigures);
