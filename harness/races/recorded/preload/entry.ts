// Preloaded into each Node process of the user's tests. Forwards requests for an in-process app to the service that
// Holdfast started.

import { forwardFastifyInjections } from "./fastify.ts";
import { forwardHapiInjections } from "./hapi.ts";
import { forwardHonoRequests } from "./hono.ts";
import { forwardInProcessServerRequests } from "./servers.ts";
import { type ForwardSettings, SETTINGS_VARIABLE } from "./settings.ts";
import { preventListeningOnProxyPort } from "./shared-port.ts";

const settings: ForwardSettings | null = JSON.parse(process.env[SETTINGS_VARIABLE] ?? "null");
if (settings) {
  preventListeningOnProxyPort(settings);
  forwardInProcessServerRequests(settings);
  forwardFastifyInjections(settings);
  forwardHapiInjections(settings);
  forwardHonoRequests(settings);
}
