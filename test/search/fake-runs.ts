import { RUNS_TO_END_PROPERTY } from "../../harness/search/properties.ts";

/** Builds the commands of one process. Each name also serves as the command's kind and its branch. */
export const commandsNamed = (...names) =>
  names.map((command, index) => ({
    at: { process: "a", command, nth: names.slice(0, index + 1).filter((name) => name === command).length },
    kind: command,
    branch: command,
  }));

/** Returns a run without any failure, with the overrides in `over`. */
export const observed = (over = {}) => ({
  struck: [],
  checked: [RUNS_TO_END_PROPERTY, "paid once"],
  situations: {},
  crashes: [],
  commands: [],
  shape: 1,
  endMs: 10,
  ...over,
});
