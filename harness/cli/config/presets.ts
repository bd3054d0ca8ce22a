import { type Given, type OptionTable, type Resolved, resolveOptions } from "../../core/config/option.ts";

/** A named set of values. They override the defaults, and every other source overrides them. */
interface Preset {
  name: string;
  summary: string;
  values: Readonly<Record<string, readonly string[]>>;
}

export const lockPresets: readonly Preset[] = [
  {
    name: "incident",
    summary: "5 workers, and a Redis that does not answer for 2 s. Several workers get the same job",
    // With a visibility timeout of 2 s, a job of 5 s is delivered after 0, 2 and 4 s, to three workers.
    values: {
      workers: ["5"],
      job: ["email"],
      jobTime: ["lognormal(p50=1s, p99=6s, max=5s)"],
      rate: ["600/min"],
      faults: ["incident"],
      // The queue is on the same Redis, so it stands still too.
      queueOn: ["lock"],
    },
  },
];

/** The values of `--preset` as a further source, if one of these sources names a preset. */
export function presetOf({ preset: option }: OptionTable, sources: readonly Given[]): Given[] {
  if (!option) return [];
  const { values }: Resolved<OptionTable> = resolveOptions({ preset: option }, sources);
  const preset = lockPresets.find(({ name }) => name === values.preset);
  return preset ? [{ kind: "preset", nameOf: () => `--preset ${preset.name}`, texts: preset.values }] : [];
}
