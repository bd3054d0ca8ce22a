// What the run and the files that it preloads into the tests tell each other.

export const SETTINGS_VARIABLE = "HOLDFAST_TESTS";

export interface ForwardSettings {
  /** The URL to forward to. It is passed separately because tests may overwrite BASE_URL. */
  baseUrl: string;
  /** The project root. File paths are made relative to it before they are classified. */
  cwd: string;
  /** Gets a line of JSON for each `Note`. */
  notesFile: string;
}

export interface Note {
  /** `mock`: a server was left alone. `refused`: nothing listened at an address of this machine. */
  kind: "forwarded" | "mock" | "refused";
  /** A client, a file or an address. */
  subject: string;
}
