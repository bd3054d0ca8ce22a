// Preloaded into each Node process of the tested service, to route external calls to stubs and to record the source line of each database command.
import { recordSourceLines } from "./note-places.ts";
import { redirectHosts } from "./redirect-hosts.ts";
import { type PreloadSettings, SETTINGS_VARIABLE } from "./settings.ts";

const {
  redirects = [],
  defaults,
  placesPort,
}: Partial<PreloadSettings> = JSON.parse(process.env[SETTINGS_VARIABLE] ?? "{}");
if (redirects.length > 0 || defaults) redirectHosts(redirects, defaults);
if (placesPort !== undefined) recordSourceLines(placesPort);
