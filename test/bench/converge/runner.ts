import { resolve } from "node:path";
import type { Benchmark, Figure } from "../figure.ts";
import { type Race, race } from "./race.ts";

const EVENTS = 20;

/** Compares the runner and its oracles with a loop that checks only the final values, on the reference document. */
export const convergeRunner: Benchmark = {
  name: "converge: document",
  method: `Schedules of ${EVENTS} events on 3 replicas, in one thread, by CPU time. The bare loop runs the same schedules and only compares the final values`,
  async run() {
    const contestants = ["bare loop", "step tier", "default tiers"] as const;
    const places = await race({ module: "types/document", contestants, events: EVENTS, durationMs: 20_000 });
    const bare = places["bare loop"].perSecond;
    const of = (name: "step tier" | "default tiers"): Figure => ({
      name,
      measured: `${thousands(places[name].perSecond)}/s`,
      peer: `bare loop ${thousands(bare)}/s`,
      ratio: places[name].ratio,
    });
    return [of("step tier"), of("default tiers")];
  },
};

/** Benchmarks the CRDT libraries of the default tiers. */
export const convergeLibraries: Benchmark = {
  name: "converge: libraries",
  method:
    "The same, in the default tiers. The bare loop ends a schedule with two full exchanges, Holdfast mostly with one",
  async run() {
    return [
      await library({ module: "libraries/yjs", durationMs: 12_000 }, 0.85),
      await library({ module: "libraries/automerge", durationMs: 20_000 }, 0.85),
      await library({ module: "libraries/loro", durationMs: 20_000 }, 0.6),
    ];
  },
};

export const convergeApplication: Benchmark = {
  name: "converge: defineReplicas",
  method:
    "Schedules of up to 60 events on 3 replicas, by CPU time. The bare loop does the same actions, updates and checks of the view, without virtual time",
  async run() {
    const module = resolve("test/fixtures/converge/apps/board.mjs");
    return [{ ...(await library({ module, durationMs: 12_000 }, 0.7, 60)), name: "a board on Yjs" }];
  },
};

async function library(of: Pick<Race, "module" | "durationMs">, atLeast: number, events = EVENTS): Promise<Figure> {
  const places = await race({ ...of, contestants: ["bare loop", "default tiers"], events });
  const { perSecond, ratio } = places["default tiers"];
  return {
    name: of.module.replace("libraries/", ""),
    measured: `${thousands(perSecond)}/s`,
    peer: `bare loop ${thousands(places["bare loop"].perSecond)}/s`,
    ratio,
    goal: { atLeast },
  };
}

const thousands = (perSecond: number): string => Math.round(perSecond).toLocaleString("en");
