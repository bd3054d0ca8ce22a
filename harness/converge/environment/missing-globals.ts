// Recognizes exceptions caused by a browser API that the simulation lacks. They are not application bugs, so the run
// ends with setup advice instead of a verdict.
import { readFileSync } from "node:fs";
import type { Runtime } from "node:inspector";
import { withRealFileSystem } from "../../core/disk.ts";
import { listUserStackFrames } from "../../core/load-module.ts";
import { tryOr } from "../../core/try-or.ts";
import { suggestBrowser } from "../replicas/definition.ts";
import type { MissingApi } from "../replicas/runtime.ts";
import { runningReplica } from "../replicas/time.ts";
import { locateError } from "../world/exception.ts";
import { SETUP_MEMBERS } from "./definition-source.ts";
import type { Project } from "./project.ts";

const OBSERVER_STUB = "class { observe() {} unobserve() {} disconnect() {} }";
/**
 * Stubs that error messages suggest for missing browser APIs. Only APIs that carry no application data are safe to
 * stub.
 */
const HARMLESS_STUBS: ReadonlyMap<string, string> = new Map([
  ["alert", "() => {}"],
  ["confirm", "() => true"],
  ["scrollTo", "() => {}"],
  ["matchMedia", "() => Object.assign(new EventTarget(), { matches: false })"],
  ["ResizeObserver", OBSERVER_STUB],
  ["navigator.storage.persist", "async () => true"],
  ["navigator.storage.persisted", "async () => true"],
  ["navigator.vibrate", "() => true"],
]);

/**
 * Matches the Chromium globals that simulated devices lack. Names such as `Deno`, which libraries probe for, are
 * excluded because browsers lack them too.
 */
const BROWSER_API = new RegExp(
  `^(${[
    "document navigator location history screen caches cookieStore scheduler customElements origin parent top",
    "alert confirm prompt open postMessage reportError scrollTo matchMedia getComputedStyle getSelection createImageBitmap fetchLater",
    String.raw`(Shared|Service)?Worker WebTransport WebSocketStream RTC\w+ Cache(Storage)? (Push|Sync|Storage)Manager Notification`,
    String.raw`FileSystem\w+ FileList show\w+Picker DataTransfer DOM\w+ XMLSerializer Document\w* Node Range Window CSS\w* Temporal`,
    String.raw`Image(Data)? Audio(Context)? OffscreenCanvas Media\w+ URLPattern \w*Element [A-Z]\w+Observer [A-Z]\w+Event`,
  ]
    .join(" ")
    .replaceAll(" ", "|")})(\\.|$)`,
);

export function adviseOnMissingGlobal(error: unknown, { isBrowser, hasQueriedDom }: Project): string | undefined {
  if (!(error instanceof ReferenceError || error instanceof TypeError)) return undefined;
  const { message, stack = "" } = error;
  if (hasQueriedDom && /^Cannot (read|set) properties of null/.test(message))
    return `${message}. The application looks up elements, but there is no DOM. Replace that module in \`mocks\`, or put happy-dom's \`document\` in \`globals\`.`;
  const name = findMissingName(message, stack);
  if (name === undefined) return undefined;
  if (/^.*\n +at \$setup /.test(stack))
    return `${message}. ${SETUP_MEMBERS.join(", ")} are evaluated first, so they can use only the file's top-level declarations.`;
  if (suggestBrowser(error) && !isBrowser) return `${message}${suggestBrowser(error)}.`;
  return `${message}. ${BROWSER_API.test(name) ? `Devices have no ${name}.` : "It may be a global from another script."} ${adviseOn(name)}`;
}

function adviseOn(name: string): string {
  const stub = HARMLESS_STUBS.get(name);
  const entry = name.split(".").reduceRight((value, key) => `{ ${key}: ${value} }`, stub ?? "...");
  return stub
    ? `Add it to the definition: globals: ${entry}`
    : `Add a working implementation (globals: ${entry}), or replace the calling module in \`mocks\`. An empty stub would drop any data that passes through it.`;
}

/** Returns the global or member whose absence an exception shows, such as `Worker` or `navigator.storage.persist`. */
function findMissingName(message: string, stack: string): string | undefined {
  const [, name = findUndefinedMember(message, stack)] =
    /^([\w$]+) is not defined$/.exec(message) ??
    /^((?:window|self|globalThis|(?:window\.)?(?:document|navigator|location))\.[\w$]+) is not a (?:function|constructor)$/.exec(
      message,
    ) ??
    [];
  return name?.replace(/^(window|self|globalThis)\./, "");
}

/**
 * Recovers a failed access such as `navigator.storage.persist` from the source line, because V8's error message names
 * only the last property.
 */
function findUndefinedMember(message: string, stack: string): string | undefined {
  const property = /^Cannot (?:read|set) properties of undefined \(\w+ '(\w+)'\)$/.exec(message)?.[1];
  const [frame] = property ? listUserStackFrames(stack) : [];
  if (frame === undefined) return undefined;
  const source = tryOr(() => withRealFileSystem(() => readFileSync(frame.file, "utf8")), "");
  // A formatter may have moved the last property to a line of its own.
  const lines = source.split("\n").slice(0, frame.line).slice(-2).join("");
  const access = new RegExp(String.raw`\b(window|globalThis|document|navigator)\.\w+\s*\.${property}\b`);
  return access.exec(lines)?.[0].replaceAll(/\s/g, "");
}

/**
 * Lists the missing browser APIs that devices tried to use during `work`. It observes exceptions through the debugger,
 * because sync code often catches them all and assumes that it is offline. A `typeof` check throws nothing, and is not
 * listed. The debugger is too slow to stay on during a search.
 */
export async function listMissingApis(work: () => Promise<unknown>): Promise<MissingApi[]> {
  const stacks = new Set<string>();
  const inspector = process.features.inspector ? await import("node:inspector") : undefined;
  // Skip the detection if a debugger is attached, because pausing on all exceptions would stop the user's debugger too.
  const session = inspector && inspector.url() === undefined ? new inspector.Session() : undefined;
  session?.connect();
  session?.on("Debugger.paused", ({ params }) => {
    const { description } = (params.data ?? {}) as Partial<Runtime.RemoteObject>;
    if (description && Object(runningReplica()?.runtime).isBrowser) stacks.add(description);
  });
  session?.post("Debugger.enable");
  session?.post("Debugger.setPauseOnExceptions", { state: "all" });
  await work().finally(() => session?.disconnect());
  const missing = new Map<string, MissingApi>();
  for (const stack of stacks) {
    const name = findMissingName(/^(?:Reference|Type)Error: (.*)/.exec(stack)?.[1] ?? "", stack);
    if (name && BROWSER_API.test(name))
      missing.set(name, { name, place: locateError({ stack }), advice: adviseOn(name) });
  }
  return [...missing.values()];
}
