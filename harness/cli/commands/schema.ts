import { z } from "zod";
import { configSchema } from "../../commands/config/config-file.ts";
import { knownFindingsFileSchema } from "../../commands/known/file.ts";
import { resultSchema } from "../../results/result-schema.ts";
import { defineCommand } from "../command.ts";

const schemas: Readonly<Record<string, () => z.ZodType>> = {
  ...Object.fromEntries(resultSchema.options.map((schema) => [schema.shape.kind.value, () => schema])),
  config: configSchema,
  known: () => knownFindingsFileSchema,
};

export const command = defineCommand({
  name: "schema",
  positionals: [{ name: "WHAT", summary: "Which schema", required: true, choices: Object.keys(schemas) }],
  options: {},
  examples: [
    { command: "schema lock > lock-result.schema.json", does: "describes the result of harness lock" },
    {
      command: "schema config > harness.config.schema.json",
      does: 'for autocompletion in your editor, set "$schema" in harness.config.json to this file',
    },
  ],
  run({ positionals: [what = ""] }, io) {
    const schema = schemas[what]?.();
    io.stdout(`${JSON.stringify(schema && z.toJSONSchema(schema, { io: "input" }), null, 2)}\n`);
    return 0;
  },
});
