// Each Node process of the service loads this first. It routes external calls to the stubs, and finds the source line of each command.
import { recordSourceLines } from "./note-places.ts";
import { redirectHosts } from "./redirect-hosts.ts";
import { type PreloadSettings, SETTINGS_VARIABLE } from "./settings.ts";

const { redirects = [], placesPort }: Partial<PreloadSettings> = JSON.parse(process.env[SETTINGS_VARIABLE] ?? "{}");
if (redirects.length > 0) redirectHosts(redirects);
if (placesPort !== undefined) recordSourceLines(placesPort);
