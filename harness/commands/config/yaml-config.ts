import { parse } from "yaml";

/**
 * Parses a YAML configuration, keeping scalars as strings, because YAML would reinterpret `1.200` and `010`. Drops keys
 * without a value.
 */
export function parseYamlConfig(text: string): unknown {
  const omitEmpty = (_: unknown, value: unknown) => (value === "" ? undefined : value);
  return parse(text, omitEmpty, { schema: "failsafe", merge: true }) ?? {};
}
