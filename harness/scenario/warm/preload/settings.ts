// What the run and the file that it preloads into Node processes tell each other.

export const SETTINGS_VARIABLE = "HOLDFAST_WARM";

export interface Redirect {
  /** `HOST` or `HOST:PORT`. */
  place: string;
  plainPort: number;
  tlsPort: number;
}

export interface PreloadSettings {
  redirects: Redirect[];
  /** If set, the process connects to this port, and answers each `begin` or `finish` line with a JSON line of `PlacedCommand[]`. */
  placesPort?: number | undefined;
}

export interface PlacedCommand {
  kind: string;
  place?: string | undefined;
  caller?: string | undefined;
}
