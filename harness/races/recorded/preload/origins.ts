// Decides whether an HTTP server in a test process is the application or a mock, from the source files that created it.
import { EventEmitter } from "node:events";
import http from "node:http";
import { createRequire } from "node:module";
import { isAbsolute, relative } from "node:path";
import { fileURLToPath } from "node:url";
import { captureDeepStack } from "../../../traffic/places/caller.ts";

export interface ServerClassification {
  isApplication: boolean;
  /**
   * The test library or source file that created the server, which is the evidence for treating it as the application
   * or as a mock.
   */
  source: string;
}

/** Matches the libraries that create or start only the application under test, never a mock server. */
const TESTING_LIBRARY = /\/node_modules\/(supertest|chai-http|@nestjs\/core)\//;
/**
 * Heuristic: a file with such a name belongs to the tests, and any other file of the project to the application. A
 * wrong guess lets an application answer in the test's process, or sends the requests for a mock to the service. So the
 * run prints each decision.
 */
const TEST_FILE = /(^|[/._-])(tests?|specs?|e2e|mocks?|fakes?|stubs?|fixtures?)([/._-])/i;

export class ServerClassifier {
  /** The stack traces of where each HTTP server or Express app was created and started. */
  private readonly stacks = new WeakMap<object, string>();
  private readonly judged = new WeakMap<http.Server, ServerClassification>();
  private readonly cwd: string;

  constructor(cwd: string) {
    this.cwd = cwd;
    const { stacks } = this;
    const keepStack = (subject: object) => stacks.set(subject, `${stacks.get(subject) ?? ""}\n${captureDeepStack()}`);
    const { on } = EventEmitter.prototype;
    EventEmitter.prototype.on = function (this: EventEmitter, name, listener) {
      // Detect construction: a new HTTP server subscribes to "request", and a new Express app to "mount".
      if (name === "request" || (name === "mount" && typeof this === "function")) keepStack(this);
      return on.call(this, name, listener);
    };
    const { listen } = http.Server.prototype;
    http.Server.prototype.listen = function (this: http.Server, ...args: unknown[]) {
      keepStack(this);
      return Reflect.apply(listen, this, args);
    };
  }

  judge(server: http.Server): ServerClassification {
    if (!this.judged.has(server)) this.judged.set(server, this.findOrigin(server));
    return this.judged.get(server)!;
  }

  private findOrigin(server: http.Server): ServerClassification {
    const handlers = server.listeners("request");
    const stacks = [server, ...handlers].map((subject) => this.stacks.get(subject) ?? "").join("\n");
    const library = TESTING_LIBRARY.exec(stacks)?.[1];
    if (library) return { isApplication: true, source: library };
    const places = [...stacks.matchAll(/(?:\(|at (?:async )?)((?:file:\/\/)?\/.+?)(?:\?.*)?:\d+:\d+\)?$/gm)];
    const files = [...places.map(([, file = ""]) => file), ...handlers.flatMap((one) => findFunctionFile(one) ?? [])]
      .map((file) => (file.startsWith("file:") ? fileURLToPath(file) : file))
      .filter((file) => isAbsolute(file) && !file.includes("/node_modules/") && !file.startsWith(HOLDFAST_FOLDER))
      .map((file) => relative(this.cwd, file));
    const application = files.find((file) => !TEST_FILE.test(file));
    return { isApplication: application !== undefined, source: application ?? files[0] ?? "a library" };
  }
}

/** Holdfast's own build folder, whose stack frames are ignored. */
const HOLDFAST_FOLDER = fileURLToPath(new URL("../../../../", import.meta.url));
const HANDLER_GLOBAL_NAME = "__holdfastHandler";

/**
 * Finds the file that defines a function, using the V8 inspector. Returns undefined for a native function, or if Node
 * was built without the inspector.
 */
function findFunctionFile(handler: unknown): string | undefined {
  if (!process.features.inspector) return undefined;
  const { Session }: typeof import("node:inspector") = createRequire(import.meta.url)("node:inspector");
  const session = new Session();
  const urls = new Map<string, string>();
  // Calls the inspector synchronously. That works because a same-thread session responds before `post` returns.
  const ask = (method: string, parameters: object = {}) => {
    let answer: unknown;
    session.post(method, parameters, (_error, result) => (answer = result));
    return Object(answer);
  };
  session.connect();
  session.on("Debugger.scriptParsed", ({ params }) => urls.set(params.scriptId, params.url));
  Reflect.set(globalThis, HANDLER_GLOBAL_NAME, handler);
  try {
    ask("Debugger.enable");
    const objectId = ask("Runtime.evaluate", { expression: HANDLER_GLOBAL_NAME }).result?.objectId;
    const properties: { name: string; value?: { value?: { scriptId?: string } } }[] =
      ask("Runtime.getProperties", { objectId }).internalProperties ?? [];
    return urls.get(properties.find(({ name }) => name === "[[FunctionLocation]]")?.value?.value?.scriptId ?? "");
  } finally {
    Reflect.deleteProperty(globalThis, HANDLER_GLOBAL_NAME);
    session.disconnect();
  }
}
