// Prints findings as they occur, because a search can take many minutes.
import { relative } from "node:path";
import { escapeAndTruncate } from "../../../reports/format.ts";
import { IDEMPOTENT } from "../../contracts/app-scenario.ts";
import type { ConfirmedViolation } from "../../search/explored.ts";
import { skipHelperStackFrames } from "../../traffic/helper-lines.ts";
import type { CommandIo } from "../io.ts";

const LONG_SEARCH_MS = 120_000;

export class LiveFindings {
  private readonly io: CommandIo;
  private readonly printed = new Set<string>();
  private hasSuggestedTime = false;

  constructor(io: CommandIo) {
    this.io = io;
  }

  printNew(findings: readonly ConfirmedViolation[]): void {
    for (const { violation, timeline } of findings) {
      const [summary = ""] = violation.message.split("\n", 1);
      if (this.printed.has(summary)) continue;
      this.printed.add(summary);
      const commands = skipHelperStackFrames(timeline.entries).filter(({ kind, place }) => kind === "command" && place);
      const likely =
        commands.find(({ fault }) => fault) ??
        commands.findLast(({ touches }) => touches?.some((name) => violation.subjects?.written.includes(name)));
      const { place } = violation.property === IDEMPOTENT ? violation : (likely ?? {});
      const lines = [
        `Found${place ? ` at ${relative(this.io.cwd, place)}` : ""}: ${summary}`,
        ...(violation.fix ? [`Fix: ${violation.fix}`] : []),
      ];
      this.io.progress.announce(lines.map((line) => escapeAndTruncate(line, 1_000)).join("\n"));
    }
  }

  suggestTimeLimit(remainingMs: number): void {
    if (this.hasSuggestedTime || remainingMs < LONG_SEARCH_MS) return;
    this.hasSuggestedTime = true;
    this.io.progress.announce(
      `This search needs roughly ${Math.round(remainingMs / 60_000)} more minutes. Limit it with --time 2m, or press Ctrl-C. Either way, you get the results so far.`,
    );
  }
}
