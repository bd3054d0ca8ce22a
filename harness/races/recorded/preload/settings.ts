// The settings and log entries that Holdfast exchanges with the hooks that it preloads into the user's tests.

export const SETTINGS_VARIABLE = "HOLDFAST_TESTS";

export interface ForwardSettings {
  /** The URL to forward to. It is passed separately because tests may overwrite BASE_URL. */
  baseUrl: string;
  /**
   * The project root. Paths are made relative to it before they are checked for words such as "test", so that parent
   * folders do not count.
   */
  cwd: string;
  /** The file to which the preloaded hooks append one JSON line for each event. */
  notesFile: string;
}

export interface ForwardingLogEntry {
  /**
   * What happened to a test's request: it was `forwarded` to the service, left to a `mock` server, or its local
   * connection was `refused`.
   */
  kind: "forwarded" | "mock" | "refused";
  /**
   * The test client that was forwarded, the source file of the mock server, or the address that refused the connection.
   */
  subject: string;
}
