import {
  flag,
  integerParser,
  listOption,
  type OptionValueParser,
  oneOf,
  option,
  stringParser,
} from "../core/config/option.ts";

const group = "Sandbox";
const portParser = integerParser({ max: 65_535 });

const portOrSocketParser: OptionValueParser<number | string> = {
  argument: "PORT|PATH",
  parse: (text) => (text.includes("/") ? text.trim() : portParser.parse(text)),
};

/** The options with which the user opens the sandbox. Every command that runs the user's code has them. */
export const sandboxOptions = {
  network: option({
    group,
    type: oneOf("host", "private"),
    default: "private",
    summary: "private: your code reaches only the run's own servers and stubs. host: its outside calls are real",
  }),
  allowPort: listOption({
    group,
    type: portOrSocketParser,
    examples: ["27017", "/run/mysqld/mysqld.sock"],
    summary:
      "Let your code reach this port of localhost, or this Unix socket. Holdfast neither restores nor compares that server's data",
  }),
  allowWrite: listOption({
    group,
    type: stringParser("DIR"),
    examples: ["uploads"],
    summary: "Let your code change the real files in this folder",
  }),
  sandbox: flag({
    group,
    default: "true",
    summary: "Run your code without the sandbox, so that it can reach your servers and change your files",
  }),
} as const;
