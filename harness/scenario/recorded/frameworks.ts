// The frameworks whose in-process test clients the preload hooks into. A new release of one can break its hook.
import { isInstalled } from "../../core/installed.ts";

const FORWARDING_SNIPPET =
  'req.pipe(process.getBuiltinModule("http").request(process.env.BASE_URL + req.url, { method: req.method, headers: req.headers }, (r) => r.pipe(res.writeHead(r.statusCode, r.headers))))';

/** For each package, the line of test setup that does the hook's work through the framework's public API. */
export const TEST_SETUP_SNIPPETS = {
  hono: "app.request = (path, init) => fetch(process.env.BASE_URL + path, init);",
  fastify: `app.addHook("onRequest", ({ raw: req }, { raw: res }) => void ${FORWARDING_SNIPPET});`,
  "@hapi/hapi": `server.ext("onRequest", ({ raw: { req, res } }) => new Promise(() => ${FORWARDING_SNIPPET}));`,
};
export type Framework = keyof typeof TEST_SETUP_SNIPPETS;

export function listInstalledFrameworks(folder: string): Framework[] {
  return (Object.keys(TEST_SETUP_SNIPPETS) as Framework[]).filter((name) => isInstalled(name, folder));
}
