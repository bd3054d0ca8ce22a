// What the run and the files that it preloads into the tests tell each other.

export const SETTINGS_VARIABLE = "HOLDFAST_TESTS";

export interface ForwardSettings {
  /** Where the requests go. Tests may change BASE_URL, but do not know this variable. */
  baseUrl: string;
  /** The folder of the project. The names of files are judged from here. */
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
