// Each Node process of the service loads this first, if the scenario has stubs or the run needs lines of code.
import { notePlaces } from "./note-places.ts";
import { redirectHosts } from "./redirect-hosts.ts";
import { type PreloadSettings, SETTINGS_VARIABLE } from "./settings.ts";

const { redirects = [], placesPort }: Partial<PreloadSettings> = JSON.parse(process.env[SETTINGS_VARIABLE] ?? "{}");
if (redirects.length > 0) redirectHosts(redirects);
if (placesPort !== undefined) notePlaces(placesPort);
