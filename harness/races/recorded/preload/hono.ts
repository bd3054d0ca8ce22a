// Forwards Hono's `app.request`, which uses no socket and has no hook. Hono's constructor passes each new app to
// `Object.assign`, where it is wrapped.
import { syncBuiltinESMExports } from "node:module";
import vm from "node:vm";
import { listInstalledFrameworks } from "../frameworks.ts";
import { logForwarding } from "./forward.ts";
import type { ForwardSettings } from "./settings.ts";

type HonoApp = Record<"request" | "fetch", (request: Request) => unknown>;

const isHonoApp = (value: object): value is HonoApp =>
  ["_basePath", "request", "fetch"].every((name) => Object.hasOwn(value, name));

export function forwardHonoRequests(settings: ForwardSettings): void {
  if (![settings.cwd, process.cwd()].flatMap(listInstalledFrameworks).includes("hono")) return;
  const wrapNewApps = (realm: ObjectConstructor) => {
    realm.assign = spyOnResult(realm.assign, (target) => isHonoApp(target) && forwardAppRequests(target, settings));
  };
  wrapNewApps(Object);
  // Jest runs each test file in a new context, which has its own `Object`.
  vm.createContext = spyOnResult(vm.createContext, (context) => wrapNewApps(vm.runInContext("Object", context)));
  syncBuiltinESMExports();
}

function spyOnResult<Original extends (...args: never[]) => unknown>(
  original: Original,
  onResult: (result: object) => void,
): Original {
  return new Proxy(original, {
    apply(...call) {
      const result = Reflect.apply(...call);
      onResult(result);
      return result;
    },
  });
}

/**
 * Makes Hono's `app.request` send to the real service. `app.fetch` is replaced only for the duration of that call,
 * because a mock server may use it too.
 */
function forwardAppRequests(app: HonoApp, settings: ForwardSettings): void {
  const { request } = app;
  app.request = (...args) => {
    const { fetch } = app;
    app.fetch = (built) => sendToService(built, settings);
    try {
      return request(...args);
    } finally {
      app.fetch = fetch;
    }
  };
}

async function sendToService(request: Request, settings: ForwardSettings): Promise<Response> {
  logForwarding(settings, "forwarded", "Hono's app.request");
  const { pathname, search } = new URL(request.url);
  const { method, headers } = request;
  const body = request.body && (await request.arrayBuffer());
  return await fetch(settings.baseUrl + pathname + search, { method, headers, body, redirect: "manual" });
}
