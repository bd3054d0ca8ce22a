import type { CommandIo } from "../commands/io.ts";
import { formatHelpTable } from "../commands/terminal.ts";
import { shellQuote } from "../core/config/option.ts";
import { formatDurationMs } from "../core/config/units.ts";

/** Prints the plan of `--dry-run`, which is JSON. A person at a terminal gets its fields as a table instead. */
export function printPlan(
  json: string,
  wantsJson: boolean,
  io: Pick<CommandIo, "stdout" | "width" | "isTerminal">,
): void {
  if (wantsJson || !io.isTerminal) {
    io.stdout(json);
    return;
  }
  const { schema: _, kind: __, ...plan } = JSON.parse(json) as Record<string, unknown>;
  const lines = formatHelpTable(fieldsOf(plan, "\n"), io.width);
  io.stdout(["Dry run: nothing was started. Use --json to print the full plan.", "", ...lines, ""].join("\n"));
}

const MAX_ITEMS = 20;

/**
 * The fields that are set, with `roundMs: 5000` as `round` and `5s`.
 * @param between what separates the objects of a list
 */
function fieldsOf(fields: object, between = "; "): [name: string, text: string][] {
  return Object.entries(fields).flatMap(([key, value]): [string, string][] => {
    const isTime = key.endsWith("Ms") && typeof value === "number";
    const isCommand = (key === "command" || key === "args") && Array.isArray(value);
    const text = isTime
      ? formatDurationMs(value)
      : textOf(isCommand ? value.map(shellQuote).join(" ") : value, between);
    const name = (isTime ? key.slice(0, -2) : key).replace(/(?<=[a-z])[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`);
    return text === "" ? [] : [[name, text]];
  });
}

function textOf(value: unknown, between: string): string {
  if (value === null) return "";
  if (typeof value === "boolean") return value ? "yes" : "no";
  // JSON escapes the control characters.
  if (typeof value !== "object") return /\p{Cc}/u.test(String(value)) ? JSON.stringify(value) : String(value);
  if ("argument" in value) {
    // A module, as the user named it.
    const { argument, options = {} } = value as { argument: string; options?: object };
    const isSaid = argument.endsWith(")") || Object.keys(options).length === 0;
    return textOf(isSaid ? argument : `${argument} ${JSON.stringify(options)}`, between);
  }
  if (!Array.isArray(value))
    return fieldsOf(value)
      .map((field) => field.join(" "))
      .join(", ");
  const items = value.slice(0, MAX_ITEMS).map((item) => textOf(item, "; "));
  if (value.length > MAX_ITEMS) items.push(`${value.length - MAX_ITEMS} more`);
  return items.join(typeof value[0] === "object" ? between : ", ");
}
