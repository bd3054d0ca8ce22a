// Sends a command's options into its sandbox. The configuration file is read only outside.
import type { OptionTable, OptionValues, ResolvedOptions } from "../../core/config/option.ts";
import type { CommandRequestContext } from "../request.ts";
import type { CommandCall } from "./plan.ts";

export interface PackedCall extends Pick<ResolvedOptions<OptionTable>, "texts" | "origins"> {
  name: string;
  positionals: readonly string[];
  file: CommandRequestContext["file"];
}

/** Leaves out the values, some of which cannot be sent to another process. */
export function packCall({
  name,
  options: { texts, origins },
  positionals,
  context: { file },
}: CommandCall): PackedCall {
  return { name, texts, origins, positionals, file: file && { path: file.path } };
}

export function unpackOptions<Table extends OptionTable>(
  table: Table,
  { texts, origins }: PackedCall,
): ResolvedOptions<Table> {
  const values = Object.entries(table).map(([key, option]) => [key, option.read(texts[key])]);
  return { values: Object.fromEntries(values) as OptionValues<Table>, texts, origins };
}
