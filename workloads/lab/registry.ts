import { type PlayedPolicies, playPolicies } from "./policies.ts";
import { type PlayedScene, playScene, type Scene } from "./scene.ts";
import { clockDrift, clockStepsBack } from "./scenes/clocks.ts";
import { addWins, documents } from "./scenes/documents.ts";
import { naiveRows } from "./scenes/naive-rows.ts";
import { escrow, oversell, uniqueAtHome, uniqueEverywhere } from "./scenes/stock.ts";

export interface LabScene {
  /** The scene's id on the command line: `1` to `4`, `5a` to `5e`, or `6`. */
  readonly id: string;
  readonly title: string;
  play(): PlayedScene | PlayedPolicies;
}

/** The scenes of the lesson, in order. */
export const labScenes: readonly LabScene[] = [
  playable(naiveRows),
  playable(documents),
  playable(addWins),
  playable(clockStepsBack),
  playable(oversell),
  playable(escrow),
  playable(uniqueEverywhere),
  playable(uniqueAtHome),
  playable(clockDrift),
  { id: "6", title: "One story, six policies", play: playPolicies },
];

/**
 * Finds the lesson's scenes by id or by group number: `5` selects `5a` to `5e`. Returns an empty list if none matches.
 */
export function findScenes(id: string): readonly LabScene[] {
  const exact = labScenes.filter((scene) => scene.id === id);
  return exact.length > 0
    ? exact
    : labScenes.filter((scene) => /^\d+$/.test(id) && scene.id.replace(/\D+$/, "") === id);
}

function playable<State>(scene: Scene<State>): LabScene {
  return { id: scene.id, title: scene.title, play: () => playScene(scene) };
}
