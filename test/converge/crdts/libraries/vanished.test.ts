import { expect, it } from "vitest";
import { replayRecording } from "../../../../harness/converge/search/counterexample.ts";
import { loadAdapter } from "../fixture.ts";

it.each([
  { keepsKeys: true, oracle: "VANISHED" },
  { keepsKeys: false, oracle: "" },
])(
  "a Yjs map key that disappears until its new value arrives is a failure (VANISHED) only with the keepsKeys option ($keepsKeys)",
  async ({ keepsKeys, oracle }) => {
    const set = (region: string, value: number) =>
      ({ event: "operation", region, kind: "set", field: "map", key: "a", value }) as const;
    const found = replayRecording(await loadAdapter("yjs", { keepsKeys }), {
      regions: 2,
      deep: false,
      all: false,
      cells: [["map", "a", ""]],
      finish: 0,
      random: 0,
      encodings: ["update-v1", "diff-v1"],
      steps: [
        set("fra", 0),
        { event: "backup", region: "fra" },
        set("cai", 1),
        { event: "send", region: "cai", to: "fra", encoding: "update-v1", message: 0 },
        { event: "deliver", message: 0 },
        { event: "send", region: "fra", to: "cai", encoding: "update-v1", message: 1 },
        { event: "deliver", message: 1 },
        { event: "send", region: "cai", to: "fra", encoding: "diff-v1", message: 2 },
        { event: "restore", region: "fra" },
        { event: "deliver", message: 2 },
      ],
    });
    expect(found.oracle).toBe(oracle);
  },
);
