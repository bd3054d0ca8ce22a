// Reads from the source which BullMQ or Bull queues a project's workers serve, and how its producers add jobs to them.

import { basename } from "node:path";
import { getOrCompute } from "../../core/remembered.ts";
import { readSource } from "../../lock/call/imports.ts";
import { dependsOn } from "../manifest.ts";
import { Constants, HAS_UNKNOWN_FIELDS, type QueueValue, type Scope, UNKNOWN_OBJECT } from "./constants.ts";
import { isClass } from "./exports.ts";
import type { AddCall } from "./job-file.ts";
import { JAVASCRIPT, listImportedFiles, type Package, type SourceFile } from "./project.ts";
import { isFunction, nameOf, type SyntaxNode } from "./syntax.ts";

export interface QueueWorker {
  library: "BullMQ" | "Bull";
  file: SourceFile;
  owner: Package;
  /** Undefined if the name is computed at run time. */
  queue: string | undefined;
  /** The name, data and options of the first job that a producer adds to the queue, as far as they are known. */
  jobName: string | undefined;
  data: unknown;
  options: RetryOptions;
}

/** A value of `undefined` is set in the source, but not known. */
interface RetryOptions {
  attempts?: unknown;
  backoff?: unknown;
}

/** A call that adds a job to a queue. */
export interface QueueProducer extends AddCall {
  queue: string | undefined;
  jobName: string | undefined;
  data: unknown;
  options: RetryOptions;
}

/** A call or `new` expression, with its argument values. */
interface Call extends AddCall {
  scope: Scope;
  callee: SyntaxNode;
  values: unknown[];
}

/** A helper with a common name, such as `run`, seems to be called all over a large project. */
const MAX_HELPER_CALLERS = 30;

export function readQueues(packages: readonly Package[]): { workers: QueueWorker[]; producers: QueueProducer[] } {
  const sources = packages.flatMap(({ sources }) => sources).filter((one) => !one.isTest && JAVASCRIPT.test(one.name));
  const constants = new Constants();
  const helperCalls = new Map<string, Call[]>();
  const callersByName = new Map<string, SourceFile[]>();

  /**
   * Lists the calls of functions with this name. A call in a helper is listed once for each call of that helper, if the
   * helper's arguments make more of its own known.
   */
  function listCalls(
    files: readonly SourceFile[],
    name: string,
    { followsHelpers = true, needsQueue = false } = {},
  ): Call[] {
    return selectCallers(files, name).flatMap((file) =>
      constants.parse(file.path).nodes.flatMap(([node, ancestors]) => {
        if (!node.callee || nameOf(node.callee) !== name) return [];
        const callIn = (scope: Scope, place: AddCall): Call => {
          const values = constants.evaluateArguments(node.arguments, scope);
          return { file: place.file, offset: place.offset, scope, callee: node.callee, values };
        };
        const at = ancestors.findIndex(isFunction);
        const helper = ancestors[at];
        const scope = helper ? constants.enter(helper, undefined, { file: file.path }) : { file: file.path };
        if (needsQueue && !mayBeQueue(node.callee.object, scope)) return [];
        const direct = callIn(scope, { file, offset: node.start });
        const helperName = helper && (nameOf(helper.id ?? helper.key) ?? nameOf(ancestors[at + 1]?.id));
        if (direct.values.every(isKnown) || !helperName || !followsHelpers) return [direct];
        if (helper.params.length === 0) return [direct];
        const through = listHelperCalls(helperName, file, helper.key ? nameOf(ancestors.find(isClass)) : undefined)
          // A helper may have the name of the function that it calls.
          .filter((outer) => outer.callee !== node.callee)
          .map((outer) => callIn(constants.enter(helper, outer.values, { file: file.path }), outer))
          .filter((call) => countKnown(call) > countKnown(direct));
        return through.length > 0 ? through : [direct];
      }),
    );
  }

  const mayBeQueue = (receiver: SyntaxNode | undefined, scope: Scope): boolean =>
    Object(constants.evaluate(receiver, scope)).isQueue ||
    /queue/i.test(nameOf(receiver?.callee ?? receiver?.object ?? receiver) ?? "") ||
    scope.parameters?.has(receiver?.name) === true;

  /**
   * Parsing is what takes time, so only the files that name the helper's class or file are searched for a method's
   * calls.
   */
  function listHelperCalls(name: string, home: SourceFile, className: string | undefined): Call[] {
    return getOrCompute(helperCalls, `${home.path} ${name}`, () => {
      const stem = basename(home.name).replace(JAVASCRIPT, "");
      const mayCall = ({ text }: SourceFile) =>
        className === undefined || text.includes(className) || text.includes(`/${stem}`);
      const callers = getOrCompute(callersByName, name, () => selectCallers(sources, name));
      const files = [home, ...callers.filter((file) => file !== home && mayCall(file))];
      return listCalls(files.slice(0, MAX_HELPER_CALLERS), name, { followsHelpers: false });
    });
  }

  const importsLibrary = (text: string): boolean => /["'](@nestjs\/)?bull(mq)?["']/.test(text);
  // A project may export BullMQ's classes again from a file of its own.
  const users = sources.filter(
    ({ path, text }) =>
      importsLibrary(text) ||
      (/\bnew (Worker|Queue)\b/.test(text) &&
        !text.includes("worker_threads") &&
        listImportedFiles(path).map(readSource).some(importsLibrary)),
  );
  const owners = new Map(packages.flatMap((owner) => owner.sources.map((file) => [file, owner] as const)));
  const findOwner = (file: SourceFile): Package => owners.get(file)!;
  const workers: (Pick<QueueWorker, "library" | "file"> & { name: unknown; handled?: string | undefined })[] = [
    ...[...listCalls(users, "Worker"), ...listCalls(users, "Processor")].map(({ file, values: [name] }) =>
      /["']@nestjs\/bull["']/.test(file.text)
        ? { library: "Bull" as const, file, name, handled: asText(listCalls([file], "Process")[0]?.values[0]) }
        : { library: "BullMQ" as const, file, name },
    ),
    // In Bull, the queue is also the worker: `queue.process([jobName], [concurrency], handler)`.
    ...listCalls(
      sources.filter((file) => dependsOn(findOwner(file).manifest, "bull")),
      "process",
    ).flatMap(({ file, callee, scope, values }) => {
      const name = constants.evaluate(callee.object, scope);
      const handled = values.length > 1 ? asText(values[0]) : undefined;
      return Object(name).isQueue || /queue/i.test(nameOf(callee.object) ?? "")
        ? [{ library: "Bull" as const, file, name, handled }]
        : [];
    }),
  ];
  if (workers.length + users.length === 0) return { workers: [], producers: [] };
  const adds = listCalls(
    sources.filter(({ text }) => /queue|bull/i.test(text)),
    "add",
    { needsQueue: true },
  ).flatMap(({ file, offset, callee, scope, values }) => {
    const queue = Object(constants.evaluate(callee.object, scope)) as Partial<QueueValue>;
    // Bull's jobs need no name.
    const isNamed = values.length > 1 && typeof values[0] !== "object" && !("attempts" in Object(values[1]));
    return queue.isQueue ? [{ file, offset, queue, values: isNamed ? values : [undefined, ...values] }] : [];
  });
  // A queue's own options come from `new Queue(name, options)` or NestJS's `registerQueue({ name })`.
  const settings = [
    ...listCalls(users, "Queue").map(({ values }) => ({ ...readLastArgument(values, 1), name: values[0] })),
    ...listCalls(users, "registerQueue").flatMap(({ values }) => values.map(Object)),
  ];
  // NestJS's `forRoot` has the options of all queues, often inside a factory.
  const sharedOptions = users
    .filter(({ text }) => text.includes("BullModule.forRoot"))
    .flatMap(({ path }) =>
      constants
        .parse(path)
        .nodes.filter(([node]) => nameOf(node.key) === "defaultJobOptions")
        .map(([node]) => constants.evaluate(node.value, { file: path })),
    );

  /** @param given the options of one call of `add`. Without any, a job gets one attempt */
  function readOptions(queue: string | undefined, opts: unknown, given: object): RetryOptions {
    const own = [Object(opts), ...settings.filter((one) => queue !== undefined && one.name === queue)];
    const [defaults = {}] = [
      ...own.flatMap((one) => ("defaultJobOptions" in one ? (one.defaultJobOptions ?? UNKNOWN_OBJECT) : [])),
      ...sharedOptions.map((one) => one ?? UNKNOWN_OBJECT),
      ...own.filter((one) => HAS_UNKNOWN_FIELDS in one).map(() => UNKNOWN_OBJECT),
    ];
    const layers = [defaults, given].map((one) =>
      HAS_UNKNOWN_FIELDS in Object(one) ? { attempts: undefined, backoff: undefined, ...one } : one,
    );
    return Object.assign({ attempts: 1 }, ...layers);
  }

  const producers = adds.map(({ file, offset, queue: { name, opts }, values }) => ({
    file,
    offset,
    queue: asText(name),
    jobName: asText(values[0]),
    data: values[1],
    options: readOptions(asText(name), opts, readLastArgument(values, 2)),
  }));
  const describeWorker = ({ library, file, name, handled }: (typeof workers)[number]): QueueWorker => {
    const queue = asText(name) ?? asText(Object(name).name);
    const producer = producers.find(
      (one) => queue !== undefined && one.queue === queue && [undefined, "*", one.jobName].includes(handled),
    );
    // Without a producer, only the queue's defaults are known.
    const defaults = readOptions(queue, undefined, {});
    const options = producer?.options ?? (defaults.attempts === 1 ? {} : defaults);
    return {
      library,
      file,
      owner: findOwner(file),
      queue,
      jobName: producer?.jobName ?? handled,
      data: producer?.data,
      options,
    };
  };
  return { workers: workers.map(describeWorker), producers };
}

/** The files whose text may call a function with this name. */
function selectCallers(files: readonly SourceFile[], name: string): SourceFile[] {
  const pattern = new RegExp(String.raw`\b${name.replaceAll("$", "\\$")}\s*[(<]`);
  return files.filter(({ text }) => pattern.test(text));
}

/** Reads the options that follow a call's first `required` arguments. */
const readLastArgument = (values: readonly unknown[], required: number): object =>
  values.length > required ? Object(values.at(-1) ?? UNKNOWN_OBJECT) : {};

const hasUnknownRetries = (options: RetryOptions): boolean =>
  (["attempts", "backoff"] as const).some((key) => key in options && options[key] === undefined);
const isKnown = (value: unknown): boolean =>
  value !== undefined && !(HAS_UNKNOWN_FIELDS in Object(value)) && !hasUnknownRetries(Object(value));
const countKnown = ({ values }: Call): number => values.filter(isKnown).length;
const asText = (value: unknown): string | undefined => (typeof value === "string" ? value : undefined);
