import type { Evidence, Finding } from "../../contracts/check.ts";
import type { CommandDetail } from "../../contracts/history.ts";

/** A Redis command's signature, ignoring keys and tokens. Undefined if the event is not a command. */
function shapeOf({ detail, outcome }: Evidence): string | undefined {
  if (outcome === "hit") return `${detail?.name} ${detail?.command}`;
  if (detail?.kind !== "command") return undefined;
  const { command, args, client } = detail as CommandDetail;
  return `${command} ${args.length} ${client === "lua"} ${command.startsWith("EVAL") ? args[0] : ""}`;
}

/**
 * Copies source locations from the simulated search to a real run's finding, which records none. A command gets a
 * location if the search found the same defect, and only one line sent such a command.
 */
export function withSourceLinesFrom(searched: readonly Finding[], finding: Finding): Finding {
  const own = searched.filter(({ arm }) => arm === finding.arm);
  if (!own.some(({ check, class: kind }) => check === finding.check && kind === finding.class)) return finding;
  const placed = own.flatMap(({ evidence }) => evidence).filter((event) => shapeOf(event) && event.detail?.place);
  const byShape = Map.groupBy(placed, (event) => shapeOf(event)!);
  const evidence = finding.evidence.map((event) => {
    const [place, another] = new Set(byShape.get(shapeOf(event) ?? "")?.map(({ detail }) => detail?.place));
    return place && !another ? { ...event, detail: { ...event.detail, place } } : event;
  });
  return { ...finding, evidence };
}
