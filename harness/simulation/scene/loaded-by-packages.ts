import Module from "node:module";
import { isAbsolute } from "node:path";
import { fileURLToPath } from "node:url";

/** Shared packages that load files of the user by their path: entities and migrations. */
const LOADS_USER_FILES = /[/\\]node_modules[/\\](typeorm|knex)[/\\](?!.*node_modules)/;
/** A call of `import` whose argument is computed. */
const IMPORT_OF_A_PATH = /(?<![\w$.#])import\((?!\s*["'])/g;

interface ProcessLoader {
  require(name: string, from: string): unknown;
  importFile(file: string): Promise<unknown>;
}

type NodeModule = Module & { _compile(source: string, file: string, ...rest: unknown[]): unknown };

/**
 * Makes TypeORM and Knex load the user's files through the current simulated process's loader. Node's loader would
 * share one copy among all processes, with different class identities, and without TypeScript support.
 */
export function redirectOrmImports(findLoader: () => ProcessLoader | undefined): void {
  const prototype = Module.prototype as NodeModule;
  const { require, _compile } = prototype;
  prototype.require = function (this: NodeModule, name: string) {
    const loader = isAbsolute(name) && LOADS_USER_FILES.test(this.filename) ? findLoader() : undefined;
    return loader ? loader.require(name, this.filename) : require.call(this, name);
  };
  prototype._compile = function (source, file, ...rest) {
    const led = LOADS_USER_FILES.test(file) ? source.replace(IMPORT_OF_A_PATH, "$$mport(") : source;
    return _compile.call(this, led, file, ...rest);
  };
  // Dynamic `import(` calls are rewritten to `$mport(`. Define that globally, so that it also works in code built with
  // `Function`, as in TypeORM.
  const importInProcess = (name: string | URL) =>
    findLoader()?.importFile(/^file:/.test(`${name}`) ? fileURLToPath(name) : `${name}`) ?? import(`${name}`);
  Object.defineProperty(globalThis, "$mport", { value: importInProcess });
}
