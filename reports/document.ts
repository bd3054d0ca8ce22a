import type { Cause } from "../harness/results/causes.ts";
import type { FaultSpan } from "./evidence/lanes.ts";
import type { Markup } from "./html/markup.ts";
import type { Paint } from "./terminal/text.ts";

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
  /** A section without content is left out. */
  sections: readonly Section[];
}

export interface Section {
  /** The anchor on the page. */
  id: string;
  title: string;
  lead?: string | undefined;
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
  /** A counterexample, which is shown instead of the events. */
  example?: { picture: () => Markup; lines: (paint: Paint, width: number) => readonly string[] };
  /** The command that reproduces the failure. */
  replay?: string;
  /** The file of a test that plays the same steps. */
  test?: string | undefined;
}

export interface Table {
  head: readonly Cell[];
  /** A letter for each column. l: a name or a word; r: a figure; t: a longer text, which may take several lines. */
  align: string;
  rows: readonly (readonly Cell[])[];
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

export const cellText = (cell: Cell = ""): string => (typeof cell === "string" ? cell : cell.text);

/** Whether a text already contains a sentence, ignoring case. */
export const says = (text: string, sentence: string): boolean => text.toLowerCase().includes(sentence.toLowerCase());
