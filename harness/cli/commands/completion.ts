import yargs from "yargs";
import { defineCommand } from "../command.ts";

export const command = defineCommand({
  name: "completion",
  positionals: [{ name: "SHELL", summary: "Which shell. Default: $SHELL", choices: ["bash", "zsh", "fish"] }],
  options: {},
  examples: [
    {
      command: "completion bash > ~/.local/share/bash-completion/completions/harness",
      does: "installs completion for new bash shells",
    },
    { command: "completion fish > ~/.config/fish/completions/harness.fish", does: "installs completion for fish" },
  ],
  run({ positionals: [shell] }, io) {
    // yargs chooses its script by this variable.
    if (shell !== undefined) process.env.SHELL = shell;
    yargs()
      .scriptName("harness")
      .completion()
      .parseSync(["completion"], {}, (_error, _argv, script) => io.stdout(script));
    return 0;
  },
});
