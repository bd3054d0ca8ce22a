import { dirname, relative, resolve } from "node:path";
import { DEFAULT_EXPORT_ALIAS, parseCallStatements } from "../call-syntax.ts";
import { isInjectedRedisClient, listImports, type ModuleExports } from "../imports.ts";
import { CALL_OPTION_PLACEHOLDERS } from "../parse-call.ts";

export const WRAPPER_MODULE_CALL_OPTION = "withLock = setUp(redis, config, stub); withLock(name, ttlMs, work)";

/** Generates a wrapper module from a `--call` expression, for the user to complete and save next to the lock. */
export function generateWrapperModule(call: string, module: ModuleExports, file: string): string[] {
  const steps = parseCallStatements(call);
  const namesOf = ({ references }: (typeof steps)[number]) => references.map(({ path }) => path[0]!);
  const names = new Set(steps.flatMap(namesOf));
  const near = (path: string) => relative(dirname(file), path).replace(/^(?!\.\.)/, "./");
  const imports = [...names].flatMap((name) => {
    if (name === "default") return [`import ${DEFAULT_EXPORT_ALIAS} from "${near(file)}";`];
    if (name in module) return [`import { ${name} } from "${near(file)}";`];
    if (name === Object(module.default).name) return [`import ${name} from "${near(file)}";`];
    const binding = name === "config" || isInjectedRedisClient(name, file) ? undefined : listImports(file).get(name);
    if (!binding) return [];
    const { specifier, from, exported } = binding;
    const source = specifier.startsWith(".") ? near(resolve(dirname(from), specifier)) : specifier;
    return [`import { ${exported === name ? name : `${exported} as ${name}`} } from "${source}";`];
  });
  const lines = steps.map(
    ({ code, result }) =>
      `${result ? `const ${result} = ` : ""}${/^new |^[\w.]+ = /.test(code) ? "" : "await "}${code};`,
  );
  const job = lines.splice(
    steps.findIndex((step) => namesOf(step).some((name) => CALL_OPTION_PLACEHOLDERS.includes(name))),
  );
  if (!names.has("work"))
    job.splice(
      -2,
      2,
      `const lock = await ${steps.at(-2)!.code};`,
      `if (lock) await work().finally(() => ${steps.at(-1)!.code});`,
    );
  if (names.has("token")) job.unshift("const token = crypto.randomUUID();");
  if (names.has("ttlSeconds")) job.unshift("const ttlSeconds = Math.ceil(ttlMs / 1000);");
  return [
    ...imports,
    `export async function setUp(${isInjectedRedisClient("redis", file) ? "redis" : "_redis"}, config, stub) {`,
    ...lines.map((line) => `  ${line}`),
    "  return async (name, ttlMs, work) => {",
    ...job.map((line) => `    ${line}`),
    "  };",
    "}",
  ];
}
