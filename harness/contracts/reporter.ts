/**
 * A reporter makes a text or files from a result. Every function is optional. If a reporter throws, the error is shown,
 * and the result is still stored.
 */
export interface Reporter<Result> {
  /**
   * Called when a run begins, for example to send a message. The run does not wait for it. It is not called when
   * `harness report` makes the reports of a stored run again.
   */
  onBegin?(begin: RunBegin, context: ReporterContext): ReporterOutput | undefined | Promise<ReporterOutput | undefined>;
  /** Called when the result is complete and stored. Returns files for the run folder, or a text for stdout. */
  onResult?(result: Result, context: ReporterContext): ReporterOutput | Promise<ReporterOutput>;
}

/** What is known when a run begins. */
export interface RunBegin {
  kind: "app" | "lock" | "converge" | "matrix" | "explore" | "simulation" | "bench" | "compare";
  /** The id of the run, which is also the name of its folder. */
  id: string;
  seed: number;
  /** The command line, without passwords. */
  argv: readonly string[];
}

export interface ReporterContext {
  /** Absolute path of the run folder. */
  folder: string;
  /** False: the run folder has no report.html, because it was not asked for or could not be written. Default: true. */
  hasPage?: boolean;
  colour: boolean;
  /** The absolute path of the folder in which the command was called. Reports show paths relative to it. */
  cwd?: string;
  /** The width of the terminal in columns, or 100 if there is no terminal. */
  width: number;
  environment: Readonly<Record<string, string | undefined>>;
}

export interface ReporterOutput {
  stdout?: string;
  /** The name of each file in the run folder, with its content. */
  files?: Readonly<Record<string, string>>;
  /**
   * The absolute path of each file to which a text is appended, such as that in GITHUB_STEP_SUMMARY, with this text.
   */
  append?: Readonly<Record<string, string>>;
}
