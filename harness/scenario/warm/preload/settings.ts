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
  /** With it, the process connects here, gets the lines `begin` and `finish`, and answers each with a line of `PlacedCommand[]`. */
  placesPort?: number | undefined;
}

export interface PlacedCommand {
  kind: string;
  place?: string | undefined;
  caller?: string | undefined;
}
