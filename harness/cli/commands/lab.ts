import { createInterface } from "node:readline";
import { findScenes, type LabScene, labScenes } from "../../../workloads/lab/registry.ts";
import { renderLab, renderLabSteps } from "../../../workloads/lab/render.ts";
import type { CommandIo } from "../../commands/io.ts";
import { didYouMean } from "../../core/config/nearest.ts";
import { flag } from "../../core/config/option.ts";
import { UsageError } from "../../core/errors.ts";
import { defineCommand } from "../command.ts";

const group = "Output";

export const command = defineCommand({
  name: "lab",
  positionals: [
    {
      name: "SCENE",
      summary: `Scenes to run: ${labScenes.map(({ id }) => id).join(", ")}. Default: all`,
      many: true,
    },
  ],
  options: {
    step: flag({ group, summary: "Wait for Enter after each step. Press q to quit" }),
    json: flag({ group, summary: "One JSON document" }),
    color: flag({ group, default: "true", summary: "No colours (NO_COLOR and FORCE_COLOR count too)" }),
  },
  examples: [
    { command: "lab", does: "shows all scenes of the introduction" },
    { command: "lab 1 2", does: "compares a merge strategy that loses data with one that does not" },
    {
      command: "lab 5 --step",
      does: "shows how replicas oversell stock, register one name twice and mishandle a wrong clock, one step at a time",
    },
  ],
  async run({ options: { values }, positionals }, io) {
    const scenes = positionals.length === 0 ? labScenes : positionals.flatMap(scenesNamed);
    if (values.json) {
      io.stdout(
        `${JSON.stringify(
          scenes.map((scene) => scene.play()),
          null,
          2,
        )}\n`,
      );
      return 0;
    }
    if (values.step) await playStepwise(scenes, io);
    else for (const scene of scenes) io.stdout(renderLab(scene.play(), renderOptions(io)));
    return 0;
  },
});

function scenesNamed(id: string): readonly LabScene[] {
  const scenes = findScenes(id);
  if (scenes.length > 0) return scenes;
  throw new UsageError(
    `There is no scene "${id}".${didYouMean(
      id,
      labScenes.map((scene) => scene.id),
    )}`,
    { code: "UNKNOWN_NAME" },
  );
}

/** Each line of stdin shows the next step. When stdin ends, all other steps follow at once. */
async function playStepwise(scenes: readonly LabScene[], io: CommandIo): Promise<void> {
  using lines = createInterface({ input: process.stdin, signal: io.signal });
  const next = lines[Symbol.asyncIterator]();
  for (const scene of scenes) {
    for (const step of renderLabSteps(scene.play(), renderOptions(io))) {
      io.stdout(`${step}\n`);
      const { value, done } = await next.next();
      if (io.signal.aborted || (!done && value.trim().toLowerCase() === "q")) return;
    }
  }
}

const renderOptions = (io: CommandIo) => ({ color: io.colour.stdout, width: io.width });
