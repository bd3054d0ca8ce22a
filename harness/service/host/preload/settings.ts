// The settings and messages that Holdfast exchanges with the hooks that it preloads into the service's Node processes.

export const SETTINGS_VARIABLE = "HOLDFAST_WARM";

export interface HostRedirect {
  /** The stubbed address, as `HOST` or `HOST:PORT`. */
  place: string;
  plainPort: number;
  tlsPort: number;
}

/** Where connections to all other outside hosts go. */
export interface DefaultRedirects {
  web: HostRedirect;
  mail: HostRedirect;
  /** The file to which the process appends each outside host that it looks up. */
  lookupsFile: string;
  /** Whether the process has a private network. Only there can a stub safely have an address that looks public. */
  isPrivate: boolean;
  /** The program that the process starts in place of any `sendmail`. */
  sendmail: string;
  /** The endpoints (`host:port`) of the servers that the user named. */
  allowed: readonly string[];
}

export interface PreloadSettings {
  defaults?: DefaultRedirects | undefined;
  redirects: HostRedirect[];
  /**
   * Holdfast's control port for collecting source lines. The process answers each `begin` or `finish` line on it with a
   * JSON array of `CommandSourceLine`.
   */
  placesPort?: number | undefined;
  /**
   * Whether the process may poll a queue in PostgreSQL. A `QueueTimer` line on the control port then fires those
   * timers.
   */
  mayPollQueue?: boolean;
  /** The file to which a process on a fast clock appends its `TIMER_REPORTS`. */
  timersFile?: string | undefined;
}

/** A process reports that it watches for timers of the program's own, and that it has found one. */
export const TIMER_REPORTS = { watching: "watching", found: "found" } as const;

/** A queue library's timer: its next poll, or its next search for the jobs of dead workers. */
export type QueueTimer = "poll" | "sweep";

export interface CommandSourceLine {
  kind: string;
  place?: string | undefined;
  caller?: string | undefined;
}
