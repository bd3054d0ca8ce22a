// Each Node process of the user's tests loads this first. It routes the requests to an application within that process to the started service.

import { forwardInjections } from "./fastify.ts";
import { forwardHapiInjections } from "./hapi.ts";
import { forwardHonoRequests } from "./hono.ts";
import { forwardServers } from "./servers.ts";
import { type ForwardSettings, SETTINGS_VARIABLE } from "./settings.ts";
import { avoidProxyPort } from "./shared-port.ts";

const settings: ForwardSettings | null = JSON.parse(process.env[SETTINGS_VARIABLE] ?? "null");
if (settings) {
  avoidProxyPort(settings);
  forwardServers(settings);
  forwardInjections(settings);
  forwardHapiInjections(settings);
  forwardHonoRequests(settings);
}
