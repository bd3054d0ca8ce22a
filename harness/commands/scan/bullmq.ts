// Reads from the source which BullMQ queues a project's workers serve, and how its producers add jobs to them.

import { readSource } from "../../lock/call/imports.ts";
import { Constants, type QueueValue, type Scope } from "./constants.ts";
import { JAVASCRIPT, listImportedFiles, type Package, type SourceFile } from "./project.ts";
import { isFunction, nameOf, type SyntaxNode } from "./syntax.ts";

export interface BullmqWorker {
  file: SourceFile;
  owner: Package;
  /** Undefined if the name is computed at run time. */
  queue: string | undefined;
  /** The name, data and options of the first job that a producer adds to the queue, as far as they are known. */
  jobName: string | undefined;
  data: unknown;
  options: { attempts?: unknown; backoff?: unknown };
}

/** A call or `new` expression, with its argument values. */
interface Call {
  file: SourceFile;
  scope: Scope;
  callee: SyntaxNode;
  values: unknown[];
}

export function findBullmqWorkers(packages: readonly Package[]): BullmqWorker[] {
  const sources = packages.flatMap(({ sources }) => sources).filter((one) => !one.isTest && JAVASCRIPT.test(one.name));
  const constants = new Constants();

  /**
   * Lists the calls of functions with this name. A call in a helper is listed once for each call of that helper, if the
   * helper's arguments make more of its own known.
   */
  function listCalls(files: readonly SourceFile[], name: string, followsHelpers = true): Call[] {
    const pattern = new RegExp(String.raw`\b${name.replaceAll("$", "\\$")}\s*[(<]`);
    return files
      .filter(({ text }) => pattern.test(text))
      .flatMap((file) =>
        constants.parse(file.path).nodes.flatMap(([node, ancestors]) => {
          if (!node.callee || nameOf(node.callee) !== name) return [];
          const callIn = (scope: Scope, place: SourceFile): Call => {
            const values = node.arguments.map((one: SyntaxNode) => constants.evaluate(one, scope));
            return { file: place, scope, callee: node.callee, values };
          };
          const at = ancestors.findIndex(isFunction);
          const helper = ancestors[at];
          const scope = helper ? constants.enter(helper, [], { file: file.path }) : { file: file.path };
          const direct = callIn(scope, file);
          const helperName = helper && (nameOf(helper.id ?? helper.key) ?? nameOf(ancestors[at + 1]?.id));
          if (!direct.values.includes(undefined) || !helperName || !followsHelpers) return [direct];
          const through = listCalls(sources, helperName, false)
            .map((outer) => callIn(constants.enter(helper, outer.values, { file: file.path }), outer.file))
            .filter((call) => countKnown(call) > countKnown(direct));
          return through.length > 0 ? through : [direct];
        }),
      );
  }

  const importsBullmq = (text: string): boolean => /["'](@nestjs\/)?bullmq["']/.test(text);
  // A project may export BullMQ's classes again from a file of its own.
  const users = sources.filter(
    ({ path, text }) =>
      importsBullmq(text) ||
      (/\bnew (Worker|Queue)\b/.test(text) &&
        !text.includes("worker_threads") &&
        listImportedFiles(path).map(readSource).some(importsBullmq)),
  );
  const workers = [...listCalls(users, "Worker"), ...listCalls(users, "Processor")];
  if (workers.length === 0) return [];
  const producers = listCalls(
    sources.filter(({ text }) => /queue/i.test(text)),
    "add",
  ).flatMap(({ callee, scope, values }) => {
    const queue = Object(constants.evaluate(callee.object, scope)) as Partial<QueueValue>;
    return queue.isQueue ? [{ queue, values }] : [];
  });
  // A queue's own options come from `new Queue(name, options)` or NestJS's `registerQueue({ name })`.
  const settings = [
    ...listCalls(users, "Queue").map(({ values: [name, options] }) => ({ ...Object(options), name })),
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

  return workers.map(({ file, values: [first] }) => {
    const queue = asText(first) ?? asText(Object(first).name);
    const producer = queue === undefined ? undefined : producers.find((one) => one.queue.name === queue);
    const [name, data, given] = producer?.values ?? [];
    const options = producer && producer.values.length < 3 ? {} : (given as object | undefined);
    const own = [producer?.queue.opts, ...settings.filter((one) => queue !== undefined && one.name === queue)];
    const defaults = [...own.map((one) => Object(one).defaultJobOptions), ...sharedOptions].find(Boolean);
    return {
      file,
      owner: packages.find(({ sources }) => sources.includes(file))!,
      queue,
      jobName: asText(name),
      data,
      // If a producer's options are known and name no attempts, its job gets BullMQ's default of one.
      options: { ...(options && { attempts: 1 }), ...Object(defaults), ...Object(options) },
    };
  });
}

const countKnown = ({ values }: Call): number => values.filter((value) => value !== undefined).length;
const asText = (value: unknown): string | undefined => (typeof value === "string" ? value : undefined);
