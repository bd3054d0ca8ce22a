import { RUNS_TO_END_PROPERTY } from "../../../../harness/search/properties.ts";

/** The commands of one process. Each name is a kind and a branch. */
export const commandsNamed = (...names) =>
  names.map((command, index) => ({
    at: { process: "a", command, nth: names.slice(0, index + 1).filter((name) => name === command).length },
    kind: command,
    branch: command,
  }));

/** A run in which all is well, but for what `over` says. */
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
