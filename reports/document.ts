import type { Reporter, ReporterContext, ReporterOutput } from "../harness/contracts/reporter.ts";
import type { Status } from "../harness/results/common-schema.ts";
import type { Result } from "../harness/results/result-schema.ts";
import type { Defect } from "./defects/defect.ts";
import type { Markup } from "./html/markup.ts";

/** A report's content, independent of its format. The terminal, Markdown and HTML reporters all render it. */
export interface ReportDocument {
  /** The report type in the HTML header, such as `lock report`. */
  kind: string;
  /** A subtitle beside the HTML verdict, such as the two sides of a comparison. */
  about?: string;
  /** A one-line description of the run, such as its lock, workers and job rate. */
  setting: string;
  /** The evidence that is shown beside the verdict. */
  evidence: readonly ReportBlock[];
  /** The defects that fail the run, numbered. Every format shows them first, and the terminal shows little else. */
  defects?: readonly Defect[];
  /** A table of what was tried, which the terminal prints for any verdict. */
  overview?: ReportTable | undefined;
  /** How much ran in all, by unit. The property table says so if its checks applied to less: `350 of 351 schedules`. */
  totals?: Readonly<Record<string, number>>;
  /**
   * True if `figures` is the table of situations. It replaces the passed checks of a job's effect, and a section lists
   * what was not tested.
   */
  hasSituations?: boolean;
  /** Charts that replace the `figures` table in the HTML report. */
  charts?: (() => Markup) | undefined;
  /** The headline figures, shown above the property table. */
  figures?: ReportTable | undefined;
  /** Notes shown below the headline figures. */
  figureNotes?: readonly string[];
  /** Warnings besides those of the result. */
  warnings?: readonly string[];
  /** The report's detail sections. Empty ones are not rendered. */
  sections: readonly ReportSection[];
  /** What the terminal prints for a passing run, instead of the sections, the evidence and the table of properties. */
  terminalSummary?: TerminalSummary | undefined;
}

/** A run's one-screen summary for the terminal. */
export interface TerminalSummary {
  /** The measurements, printed compactly between the run's description and its verdict. */
  figures: readonly ReportBlock[];
  /** Further groups of blocks between the measurements and the verdict, each after an empty line. */
  groups?: readonly (readonly ReportBlock[])[];
  /** True: a run that did not pass prints this summary too, unless it was interrupted. */
  isForEveryVerdict?: boolean;
  /** Caveats printed below the verdict, such as what the run did not test. */
  notes: readonly string[];
}

export interface ReportSection {
  /** The section's anchor id in the HTML report. */
  id: string;
  title: string;
  lead?: string | undefined;
  /** True to omit this section from the terminal, so that the verdict fits on one screen. */
  notInTerminal?: boolean;
  /** True if the terminal prints this section even beside defects. */
  explainsDefects?: boolean;
  blocks: readonly ReportBlock[];
}

/** One piece of a report's content, such as a list, table or chart. A plain string is a paragraph. */
export type ReportBlock =
  | string
  | { list: readonly string[] }
  | { table: ReportTable }
  | { defects: readonly Defect[] }
  /** A command, or another text to copy. */
  | { code: string }
  /** A collapsible block in HTML and Markdown. The terminal omits it. */
  | { details: string; blocks: readonly ReportBlock[] }
  /** An HTML-only chart. Other formats show `instead`, if it is set. */
  | { picture: () => Markup; instead?: ReportBlock | undefined };

/** `left` is for a name or a word, `right` for a figure, and `text` for a longer text that may take several lines. */
export type ColumnAlignment = "left" | "right" | "text";

export const repeatColumn = (alignment: ColumnAlignment, count: number): ColumnAlignment[] =>
  Array(count).fill(alignment);

export interface ReportTable {
  head: readonly TableCell[];
  /** One entry for each column. */
  align: readonly ColumnAlignment[];
  /** A row with a single cell, in a table with more columns, is the heading of the rows below it. */
  rows: readonly (readonly TableCell[])[];
  /** A fallback table with fewer columns, for narrow terminals. */
  narrow?: ReportTable;
}

export type TableCell =
  | string
  | {
      text: string;
      tone?: TextTone;
      /** Small text above a heading, or below a name. The terminal and Markdown show it only for headings. */
      small?: string | undefined;
      /** The anchor to which this table cell links in the HTML report. */
      href?: string | undefined;
      /** True if text between backticks is code. Other cells may hold user data, whose backticks must stay. */
      isProse?: boolean;
    };

export type TextTone = "plain" | "strong" | "good" | "bad" | "quiet";

export const isHeadingRow = (row: readonly TableCell[], head: readonly TableCell[]): boolean =>
  row.length === 1 && head.length > 1;

export const cellText = (cell: TableCell = ""): string => (typeof cell === "string" ? cell : cell.text);

/** Whether a text already contains a sentence, ignoring case. */
export const includesIgnoringCase = (text: string, sentence: string): boolean =>
  text.toLowerCase().includes(sentence.toLowerCase());

/** A built-in reporter, whose output is a pure function of the result. */
export interface BuiltInReporter extends Reporter<Result> {
  name: string;
  /** The reporter's description: one sentence, without a final period. */
  summary: string;
  /** The reporter's output: file names within the run folder, or `stdout`. */
  writes: string;
  onResult(result: Result, context: ReporterContext): ReporterOutput;
}

export interface TerminalStyles {
  strong(text: string): string;
  quiet(text: string): string;
  link(text: string): string;
  tone(tone: TextTone, text: string): string;
  status(status: Status): string;
}

/** The verdict's wording, shared by all report formats. */
export interface VerdictWording {
  /** A label to show instead of a misleading status, such as "inconclusive" instead of "passed". */
  word: string | undefined;
  headline: string;
  /** The reason of the verdict. Undefined if the headline already has it. */
  reason: string | undefined;
  /** The suggested fix. */
  fix?: string | undefined;
  next?: NextStep | undefined;
}

/** What the reader should do about a verdict. */
export interface NextStep {
  text: string;
  command?: string;
}
