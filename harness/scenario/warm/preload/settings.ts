// The settings and messages that Holdfast exchanges with the hooks that it preloads into the service's Node processes.

export const SETTINGS_VARIABLE = "HOLDFAST_WARM";

export interface Redirect {
  /** The stubbed address, as `HOST` or `HOST:PORT`. */
  place: string;
  plainPort: number;
  tlsPort: number;
}

export interface PreloadSettings {
  redirects: Redirect[];
  /** If set, the process connects to this port, and answers each `begin` or `finish` line with a JSON line of `CommandSourceLine[]`. */
  placesPort?: number | undefined;
}

export interface CommandSourceLine {
  kind: string;
  place?: string | undefined;
  caller?: string | undefined;
}
