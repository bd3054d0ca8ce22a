import wrapAnsi from "wrap-ansi";

/** The progress of a command. */
export interface ProgressState {
  /** The current activity for the progress line, such as `round 2 of 3, set-nx`. */
  phase: string;
  /** Progress that is not measured in time, such as `12% of about 40,000 schedules`. */
  done?: string | undefined;
  /** The number of schedules run so far, which an agent reports to its coordinator. */
  schedules?: number | undefined;
  elapsedMs: number;
  /** The duration of the whole command, if it is known. */
  totalMs?: number | undefined;
  rate?: { perSecond: number; unit: string } | undefined;
  violations?: number | undefined;
  /** The currently active faults. */
  faults?: readonly string[];
  /** Live measurements, such as `1,200 jobs/min`. A terminal shows them below the progress line. */
  figures?: readonly string[] | undefined;
}

/** Shows progress on stderr. A terminal has one line that changes. Other outputs get a new line every few seconds. */
export interface ProgressDisplay {
  update(state: ProgressState): void;
  /** Prints a message above the progress line, even with `--quiet`. */
  note(text: string): void;
  /** Prints a message above the progress line, except with `--quiet`. */
  announce(text: string): void;
  /** Clears the progress line. */
  end(): void;
}

interface ProgressOptions {
  write(text: string): void;
  inPlace: boolean;
  quiet: boolean;
  width: number;
  /** Monotonic time in ms. */
  now(): number;
}

/** A log gets about a hundred lines for a long command, but is never silent for so long that CI would end the job. */
const plainEveryMs = ({ totalMs = 0 }: ProgressState): number => Math.min(300_000, Math.max(5_000, totalMs / 100));
/**
 * The minimum interval before a new phase is printed to a non-terminal output, so that short phases do not flood a log.
 */
const plainPhaseMs = 1_000;
const drawEveryMs = 100;

export function createProgressDisplay({ write, inPlace, quiet, width, now }: ProgressOptions): ProgressDisplay {
  let shownLines = 0;
  let lastAtMs = Number.NEGATIVE_INFINITY;
  let lastPhase = "";
  /** The escape sequences that erase the progress, and leave the cursor at the start of its first line. */
  const erase = (): string => `\r\u001b[2K${"\u001b[1A\u001b[2K".repeat(Math.max(0, shownLines - 1))}`;
  const clear = () => {
    if (shownLines > 0) write(erase());
    shownLines = 0;
  };
  return {
    update(state) {
      if (quiet) return;
      const sinceMs = now() - lastAtMs;
      const isNew = state.phase !== lastPhase;
      const everyMs = inPlace ? (isNew ? 0 : drawEveryMs) : isNew ? plainPhaseMs : plainEveryMs(state);
      if (sinceMs < everyMs) return;
      lastAtMs = now();
      lastPhase = state.phase;
      if (!inPlace) {
        write(`${[formatProgress(state), ...(state.figures ?? [])].join(" · ")}\n`);
        return;
      }
      const lines = [formatProgress(state, width - 1), ...flowFigures(state.figures ?? [], width - 1)];
      write(`${erase()}${lines.join("\n")}`);
      shownLines = lines.length;
    },
    note(text) {
      clear();
      write(`${text}\n`);
    },
    announce(text) {
      if (!quiet) this.note(wrapAtSpaces(text, width).join("\n"));
    },
    end: clear,
  };
}

/**
 * Formats the progress line to fit in `width` columns. The most important parts come first, and parts that do not fit
 * are omitted.
 */
export function formatProgress(state: ProgressState, width = Number.POSITIVE_INFINITY): string {
  const { phase, done, elapsedMs, totalMs, rate, violations, faults } = state;
  // Hide the estimated total time once it has passed, or the run would look finished.
  const hasTotal = totalMs !== undefined && totalMs > elapsedMs;
  const time = hasTotal ? `${clock(elapsedMs)} of ${clock(totalMs)}` : clock(elapsedMs);
  const pieces = [
    phase,
    ...(done === undefined ? [] : [done]),
    time,
    ...(rate ? [`${formatRate(rate.perSecond)} ${rate.unit}/s`] : []),
    ...(violations === undefined ? [] : [violations === 1 ? "1 violation" : `${violations} violations`]),
    ...(faults && faults.length > 0 ? [faults.join(" + ")] : []),
  ];
  let line = "";
  for (const piece of pieces) {
    const longer = line === "" ? piece : `${line} · ${piece}`;
    if (longer.length > width) break;
    line = longer;
  }
  return line === "" ? phase.slice(0, Math.max(0, width)) : line;
}

/** Puts as many figures on each line as fit. */
function flowFigures(figures: readonly string[], width: number): string[] {
  const lines: string[] = [];
  for (const figure of figures) {
    const longer = `${lines.at(-1)} · ${figure}`;
    if (lines.length > 0 && longer.length <= width) lines[lines.length - 1] = longer;
    else lines.push(figure.slice(0, width));
  }
  return lines;
}

const formatRate = (perSecond: number): string =>
  perSecond >= 100 ? Math.round(perSecond).toLocaleString("en") : String(Math.round(perSecond * 10) / 10);

/** Formats a duration as `1:05` or `1:02:03`. */
function clock(ms: number): string {
  const seconds = Math.floor(ms / 1_000);
  const [hours, minutes] = [Math.floor(seconds / 3_600), Math.floor(seconds / 60) % 60];
  const two = (value: number) => String(value).padStart(2, "0");
  return hours > 0 ? `${hours}:${two(minutes)}:${two(seconds % 60)}` : `${minutes}:${two(seconds % 60)}`;
}

interface ColourFacts {
  environment: Readonly<Record<string, string | undefined>>;
  isTty: boolean;
  /** False if the user passed `--no-color`. */
  wanted: boolean;
}

/** Whether a stream gets colours. `--no-color` counts first, then NO_COLOR, then FORCE_COLOR, then the terminal. */
export function usesColour({ environment, isTty, wanted }: ColourFacts): boolean {
  const { NO_COLOR, FORCE_COLOR, TERM } = environment;
  if (!wanted || (NO_COLOR !== undefined && NO_COLOR !== "")) return false;
  if (FORCE_COLOR !== undefined && FORCE_COLOR !== "") return FORCE_COLOR !== "0" && FORCE_COLOR !== "false";
  return isTty && TERM !== "dumb";
}

/** Whether the progress line can be redrawn in place, which is impossible in a log, on a dumb terminal or in CI. */
export function canRedrawProgressLine({ environment, isTty }: Omit<ColourFacts, "wanted">): boolean {
  return isTty && environment.TERM !== "dumb" && !isSet(environment.CI);
}

const isSet = (value: string | undefined): boolean =>
  value !== undefined && value !== "" && value !== "false" && value !== "0";

export type HelpTableRow = readonly [name: string, text: string];

const widestColumn = 30;

/** Formats a two-column help table of names and descriptions. A name that is too long gets its own line. */
export function formatHelpTable(rows: readonly HelpTableRow[], width: number): string[] {
  const column = Math.min(widestColumn, Math.max(0, ...rows.map(([name]) => name.length)) + 4);
  const indent = " ".repeat(column);
  return rows.flatMap(([name, text]) => {
    const [first = "", ...rest] = wrapAtSpaces(text, Math.max(30, width - column));
    const head = `  ${name}`;
    const lines = head.length + 2 > column ? [head, indent + first] : [head.padEnd(column) + first];
    return [...lines, ...rest.map((line) => indent + line)].map((line) => line.trimEnd());
  });
}

/** Wraps text at spaces into lines of at most `width` columns. A longer word gets its own line. */
export const wrapAtSpaces = (text: string, width: number): string[] => wrapAnsi(text, width).split("\n");
