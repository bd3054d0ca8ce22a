import type { Reporter, ReporterContext, ReporterOutput } from "../harness/contracts/reporter.ts";
import type { Cause, ShownFinding } from "../harness/results/causes.ts";
import type { SourceExcerpt, Status } from "../harness/results/common-schema.ts";
import type { Result } from "../harness/results/result-schema.ts";
import type { FaultSpan } from "./evidence/lanes.ts";
import type { Markup } from "./html/markup.ts";

/** What a report says. The terminal, Markdown and the page show the same document, each in its own way. */
export interface ReportDocument {
  /** Beside the name of the product on the page: `lock report`. */
  kind: string;
  /** Beside the verdict on the page: the two sides of a comparison. */
  about?: string;
  /** One line on what was run. */
  setting: string;
  /** The evidence that is shown beside the verdict. */
  evidence: readonly Block[];
  /** The failures after the first. The terminal gives each a line, and a section of the report has the details. */
  furtherCauses?: readonly ShownCause[];
  /** Sums up long evidence, so it stands on the side of the verdict: above on a page, and below in the terminal. */
  overview?: Table | undefined;
  /** True: `evidence` has the lines of each new violation, so the table of properties does not repeat them. */
  hasOwnEvidence?: boolean;
  /** The page shows these instead of the table of `figures`. */
  charts?: (() => Markup) | undefined;
  /** The few figures that a reader wants first. They stand above the table of properties. */
  figures?: Table | undefined;
  /** Sentences below these figures. */
  figureNotes?: readonly string[];
  /** The causes that the rows of violated properties open to. Default: those of the result's findings. */
  causes?: readonly ShownCause[];
  /** The lines of code that annotations point to. */
  sources?: readonly SourceExcerpt[] | undefined;
  /** Warnings besides those of the result. */
  warnings?: readonly string[];
  /** A section without content is left out. */
  sections: readonly Section[];
  /** What the terminal prints for a passing run, instead of the sections, the evidence and the table of properties. */
  terminalSummary?: TerminalSummary | undefined;
}

/** A run on one screen. The page and Markdown have the details. */
export interface TerminalSummary {
  /** Printed between the setting and the verdict, without blank lines. */
  figures: readonly Block[];
  /** True: a run that did not pass prints this summary too, unless it was interrupted. */
  isForEveryVerdict?: boolean;
  /** The finding whose events are printed above the verdict. */
  finding?: ShownCause | undefined;
  /** Printed below the verdict: what it does not cover. */
  notes: readonly string[];
}

export interface Section {
  /** The anchor on the page. */
  id: string;
  title: string;
  lead?: string | undefined;
  /** True: only the page and Markdown have it, so that the verdict fits on one screen. */
  notInTerminal?: boolean;
  blocks: readonly Block[];
}

/** A string is a paragraph. */
export type Block =
  | string
  | { list: readonly string[] }
  | { table: Table }
  | { causes: readonly ShownCause[] }
  /** A command, or another text to copy. */
  | { code: string }
  /** Folded on the page and in Markdown. The terminal leaves it out. */
  | { details: string; blocks: readonly Block[] }
  /** Only for the page. The other reports show `instead`, if it is set. */
  | { picture: () => Markup; instead?: Block | undefined };

/** A cause with what this report adds to it. */
export interface ShownCause extends Cause {
  /** The anchor on the page, if something refers to it. */
  id?: string;
  /** The faults of that time, which the page draws beside the workers. */
  faults?: readonly FaultSpan[];
  /** The steps that lead to the failure, as sentences. */
  steps?: readonly string[];
  /** The code of these steps and of the evidence. */
  sources?: readonly SourceExcerpt[] | undefined;
  /** What the same mistake did in other schedules of a search. */
  consequences?: readonly ShownFinding[];
  /** A counterexample, which is shown instead of the events. */
  example?: { picture: () => Markup; lines: (paint: Paint, width: number) => readonly string[] };
  /** The command that reproduces the failure. */
  replay?: string;
  /** The file of a test that runs the same steps. */
  test?: string | undefined;
}

export interface Table {
  head: readonly Cell[];
  /** A letter for each column. l: a name or a word; r: a figure; t: a longer text, which may take several lines. */
  align: string;
  /** A row with a single cell, in a table with more columns, is the heading of the rows below it. */
  rows: readonly (readonly Cell[])[];
  /** The same with fewer columns, for a terminal on which these do not stand side by side. */
  narrow?: Table;
}

export type Cell =
  | string
  | {
      text: string;
      tone?: Tone;
      /** Small text above a heading, or below a name. The terminal and Markdown show it only for headings. */
      small?: string | undefined;
      /** An anchor on the page. */
      href?: string | undefined;
    };

export type Tone = "plain" | "strong" | "good" | "bad" | "quiet";

export const isHeadingRow = (row: readonly Cell[], head: readonly Cell[]): boolean =>
  row.length === 1 && head.length > 1;

export const cellText = (cell: Cell = ""): string => (typeof cell === "string" ? cell : cell.text);

/** Whether a text already contains a sentence, ignoring case. */
export const says = (text: string, sentence: string): boolean => text.toLowerCase().includes(sentence.toLowerCase());

/** A reporter as it is built in: a pure function. */
export interface BuiltInReporter extends Reporter<Result> {
  name: string;
  /** One sentence, without a full stop at the end. */
  summary: string;
  /** What it writes: file names within the run folder, or `stdout`. */
  writes: string;
  onResult(result: Result, context: ReporterContext): ReporterOutput;
}

export interface Paint {
  strong(text: string): string;
  quiet(text: string): string;
  link(text: string): string;
  tone(tone: Tone, text: string): string;
  status(status: Status): string;
}

/** The verdict as every report says it. */
export interface SpokenVerdict {
  /** Replaces the status where the status would mislead. */
  word: string | undefined;
  headline: string;
  /** The reason of the verdict. Undefined if the headline already has it. */
  reason: string | undefined;
  /** What helps against what was found. */
  fix?: string | undefined;
}
