// Hono's `app.request` uses no socket, and has no hook. So its source is changed as it is loaded.
import fs from "node:fs";
import { createRequire, register } from "node:module";
import { join } from "node:path";
import type { ForwardSettings } from "./settings.ts";

const FILE = /[/\\]hono[/\\]dist[/\\](cjs[/\\])?hono-base\.js$/;
/** In that file, only `request` has these words. */
const CALL = "return this.fetch(";

/** Its text runs within Hono, so it may use nothing else of this module. */
async function send(baseUrl: string, request: Request): Promise<Response> {
  const { pathname, search } = new URL(request.url);
  const { method, headers } = request;
  const body = request.body && (await request.arrayBuffer());
  return await fetch(baseUrl + pathname + search, { method, headers, body, redirect: "manual" });
}

export function forwardHonoRequests({ baseUrl, cwd }: ForwardSettings): void {
  if (!hasHono(cwd) && !hasHono(process.cwd())) return;
  const replacement = `return (${send})(${JSON.stringify(baseUrl)}, `;
  // Both `require` and Jest read a module with this function.
  const { readFileSync } = fs;
  fs.readFileSync = ((...args: Parameters<typeof readFileSync>) => {
    const content = readFileSync(...args);
    if (!FILE.test(String(args[0]))) return content;
    const changed = String(content).split(CALL).join(replacement);
    return typeof content === "string" ? changed : Buffer.from(changed);
  }) as typeof readFileSync;
  const hooks = `export async function load(url, context, next) {
    const loaded = await next(url, context);
    if (!${FILE}.test(url) || !loaded.source) return loaded;
    return { ...loaded, source: String(loaded.source).split(${JSON.stringify(CALL)}).join(${JSON.stringify(replacement)}) };
  }`;
  if (!isThreadOfHooks()) register(`data:text/javascript,${encodeURIComponent(hooks)}`);
}

function hasHono(folder: string): boolean {
  const folders = createRequire(join(folder, "package.json")).resolve.paths("hono") ?? [];
  return folders.some((modules) => fs.existsSync(join(modules, "hono")));
}

/** Node loads preloaded files in the thread of its module hooks, too. That thread has no parent port. */
function isThreadOfHooks(): boolean {
  const { isMainThread, parentPort } = process.getBuiltinModule("node:worker_threads");
  return !isMainThread && parentPort === null;
}
