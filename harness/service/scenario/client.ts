import { CookieJar } from "tough-cookie";
import type { ScenarioClient } from "../../contracts/app-scenario.ts";
import { registerBodySecrets, registerHeaderSecrets } from "../../core/seen-secrets.ts";

export type SendRequest = (path: string, init: RequestInit) => Promise<Response>;

/** All cookies are stored under this one HTTPS origin, regardless of their Domain attribute. */
const COOKIE_ORIGIN = "https://localhost";

/**
 * An HTTP client's cookies. The jar is replaceable, so that it can be reset together with the database before each test
 * run.
 */
export interface Cookies {
  jar: CookieJar;
}

export const makeCookies = (): Cookies => ({ jar: new CookieJar(null, { prefixSecurity: "unsafe-disabled" }) });

export function createClient(send: SendRequest, defaults: RequestInit = {}, cookies = makeCookies()): ScenarioClient {
  return async (path, { json, ...init } = {}) => {
    // Drop the host: a link taken from an email points to the service's public address.
    const { pathname, search } = new URL(path, COOKIE_ORIGIN);
    const headers = new Headers(defaults.headers);
    const cookie = joinCookies(headers.get("cookie") ?? "", cookies.jar.getCookieStringSync(COOKIE_ORIGIN + pathname));
    if (cookie) headers.set("cookie", cookie);
    for (const [name, value] of new Headers(init.headers)) headers.set(name, value);
    if (json !== undefined && !headers.has("content-type")) headers.set("content-type", "application/json");
    const body = json === undefined ? {} : { body: JSON.stringify(json) };
    registerHeaderSecrets(headers);
    registerBodySecrets(json ?? init.body);
    const response = await send(pathname + search, { redirect: "manual", ...defaults, ...init, ...body, headers });
    registerHeaderSecrets(response.headers);
    for (const line of response.headers.getSetCookie())
      cookies.jar.setCookieSync(line.replace(/; *domain=[^;]*/gi, ""), COOKIE_ORIGIN + pathname, { ignoreError: true });
    // The error of Node's own `json` has no frame of the scenario, whose line the report shows.
    return Object.assign(response, { json: async (): Promise<unknown> => JSON.parse(await response.text()) });
  };
}

/** Merges two Cookie headers. A cookie that the scenario set overrides one of the same name that the service set. */
function joinCookies(given: string, stored: string): string {
  const [own, others] = [given, stored].map((text) => text.split(/; */).filter(Boolean)) as [string[], string[]];
  const names = new Set(own.map((pair) => pair.split("=", 1)[0]));
  return [...own, ...others.filter((pair) => !names.has(pair.split("=", 1)[0]))].join("; ");
}
