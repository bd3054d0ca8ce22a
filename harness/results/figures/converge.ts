// Every figure of `harness converge`.

import type { ConvergeResult } from "../converge-schema.ts";
import type { ValueFigure } from "./figure.ts";

export type ConvergeFigure = ValueFigure<ConvergeResult["crdts"][number]>;

/** Bytes repeat exactly, but a harmless header can add a tenth. */
const COST_THRESHOLD = 0.25;

const cost = { type: "value", threshold: COST_THRESHOLD } as const;
const size = { ...cost, unit: "bytes", exact: { floor: 16 } } as const;

/** The figures of the long run, in the order in which reports show them. */
export const costFigures: readonly ConvergeFigure[] = [
  { ...size, name: "state.bytes", label: "State of a replica", read: ({ costs }) => costs?.sizes.at(-1)?.stateBytes },
  {
    ...cost,
    name: "state.growth",
    label: "Growth of that state",
    unit: "times",
    exact: { floor: 0.5 },
    read: ({ costs }) => costs?.stateGrowth,
  },
  {
    ...size,
    name: "server.bytes",
    label: "State of the server",
    read: ({ costs }) => costs?.sizes.at(-1)?.serverBytes,
  },
  { ...size, name: "edit.bytes", label: "Traffic for one edit", read: ({ costs }) => costs?.editBytes },
  { ...size, name: "idle.bytes", label: "Traffic for a sync with nothing new", read: ({ costs }) => costs?.idleBytes },
  { ...size, name: "join.bytes", label: "Download of a new replica", read: ({ costs }) => costs?.joinBytes },
  {
    ...cost,
    name: "idle.messages",
    label: "Messages in an idle minute",
    unit: "",
    exact: { floor: 1 },
    read: ({ costs }) => costs?.idleMessagesPerMinute,
  },
  {
    type: "value",
    name: "merge.growth",
    label: "Growth of the merge time",
    unit: "times",
    // This is a ratio of two processor times. It is alike on any machine, but less steady than a count.
    threshold: 1,
    exact: { floor: 4 },
    read: ({ costs }) => costs?.merge?.growth,
  },
  {
    ...cost,
    name: "agreement.rounds",
    label: "Time to agree, in sync rounds",
    unit: "",
    exact: { floor: 1 },
    read: ({ costs }) => costs?.agreementRounds,
  },
];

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

export const allConvergeFigures: readonly ConvergeFigure[] = [...Object.values(convergeFigures), ...costFigures];
