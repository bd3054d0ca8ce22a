// The web frameworks whose in-process test clients Holdfast patches, to forward their requests. A framework release can
// break the patch.
import { isPackageInstalled } from "../../core/installed.ts";

const FORWARDING_SNIPPET =
  'req.pipe(process.getBuiltinModule("http").request(process.env.BASE_URL + req.url, { method: req.method, headers: req.headers }, (r) => r.pipe(res.writeHead(r.statusCode, r.headers))))';

/**
 * For each framework, a line that users can add to their test setup to forward requests to the service, if Holdfast's
 * automatic patch fails.
 */
export const TEST_SETUP_SNIPPETS = {
  hono: "app.request = (path, init) => fetch(process.env.BASE_URL + path, init);",
  fastify: `app.addHook("onRequest", ({ raw: req }, { raw: res }) => void ${FORWARDING_SNIPPET});`,
  "@hapi/hapi": `server.ext("onRequest", ({ raw: { req, res } }) => new Promise(() => ${FORWARDING_SNIPPET}));`,
};
export type Framework = keyof typeof TEST_SETUP_SNIPPETS;

export function listInstalledFrameworks(folder: string): Framework[] {
  return (Object.keys(TEST_SETUP_SNIPPETS) as Framework[]).filter((name) => isPackageInstalled(name, folder));
}
