import { parse } from "yaml";
import { withPlainSpaces } from "../../core/text-file.ts";

/** Values stay texts, as on the command line: to YAML, `1.200` and `010` are other numbers. A key without a value is left out. */
export function parseYamlConfig(text: string): unknown {
  const omitEmpty = (_: unknown, value: unknown) => (value === "" ? undefined : value);
  return parse(withPlainSpaces(text), omitEmpty, { schema: "failsafe", merge: true }) ?? {};
}
