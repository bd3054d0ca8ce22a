import { existsSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { execa } from "execa";
import ts from "typescript";
import { beforeAll, expect, onTestFinished, test } from "vitest";
import { manifestOf, REPLICAS, releases, thisPackage, unpack } from "./package.ts";

/** Types that users pass to Holdfast. A value of the released type must still be assignable. */
const GIVEN =
  /Options$|Module$|Field$|Outcome$|^(Config|CrdtAdapter|Replica|Encoding|Own\w+|Lock|CreateLock|LockCapabilities|Queue(Consumer|Producer)|Reporter\w*|Check|ComparedSide|SimulationDefinition|ReplicasDefinition|AppScenario)$/;
/** Types that Holdfast returns to users. Each released field must keep its type, though string unions may grow. */
const READ =
  /.Result$|Context$|^(Replayed|LockNode|LockPlan|Operation|OracleFacts|Job|JobExecution|HistoryEvent|Finding|OutputLine|Process(Message|Exit)|SentCommand|TestRedisAddress)$/;
/** Types whose methods users call. They are checked like READ, and each method must still accept its released arguments. */
const CALLED = /^(Sim|SimProcess|ProcessGroup|TestRedis|TestRedisClient|TestFault|Picker)$/;

const options: ts.CompilerOptions = {
  strict: true,
  noEmit: true,
  skipLibCheck: true,
  module: ts.ModuleKind.NodeNext,
  target: ts.ScriptTarget.ES2023,
  lib: ["lib.es2023.d.ts"],
  types: ["node"],
  typeRoots: [join(thisPackage, "node_modules/@types")],
};

const declarationsOf = (root: string, entry: string): string =>
  join(root, manifestOf(root).exports[entry].import.types);

/** Parsing the declarations of packages takes most of the time, so all programs share them. */
const host = ts.createCompilerHost(options);
const parsed = new Map();
const parse = host.getSourceFile;
host.getSourceFile = (name, ...rest) => parsed.get(name) ?? parsed.set(name, parse(name, ...rest)).get(name);

/** For a user's callback, only the return type is compared. Its arguments come from the current package, and READ covers those. */
const HELPERS = `
type Given<T, Depth extends 0[] = []> = Depth["length"] extends 5 ? unknown
  : T extends Promise<infer Value> ? Promise<Given<Value, Depth>>
  : T extends (...args: never[]) => infer Value ? (...args: never[]) => Given<Value, [...Depth, 0]>
  : T extends object ? { [Key in keyof T]: Given<T[Key], [...Depth, 0]> } : T;
type Read<T, Depth extends 0[] = []> = Depth["length"] extends 7 ? unknown
  : T extends string ? string : T extends Function ? Function
  : T extends object ? { [Key in keyof T]: Read<T[Key], [...Depth, 0]> } : T;
type Arguments<T> = T extends (...args: infer All) => unknown ? All : unknown;
type Methods<T> = { [Key in keyof T]: Arguments<T[Key]> };
type Keys<T> = T extends object ? keyof T : never;`;

/** Generates a program that uses each export of an entry point as the release declared it. */
function programFor(project: string, entry: string): string {
  const file = declarationsOf(join(project, "declarations"), entry);
  const program = ts.createProgram([file], options, host);
  const checker = program.getTypeChecker();
  const uses = checker
    .getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(file)))
    .flatMap((symbol) => {
      const { name } = symbol;
      const { flags } = symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol;
      // Skip constants, which `export type *` exposes only as types.
      if (flags & ts.SymbolFlags.Value && /^[A-Z_]+$/.test(name)) return [];
      if (flags & ts.SymbolFlags.Value)
        return `const call_${name}: Given<Arguments<typeof Now.${name}>> = {} as Arguments<typeof Old.${name}>;`;
      const type = ["Reporter", "Awaitable"].includes(name) ? `${name}<never>` : name;
      return [
        `const keys_${name}: Keys<Now.${type}> = null as unknown as Keys<Old.${type}>;`,
        ...(GIVEN.test(name) ? [`const given_${name}: Given<Now.${type}> = {} as Old.${type};`] : []),
        ...(READ.test(name) || CALLED.test(name) ? [`const read_${name}: Read<Old.${type}> = {} as Now.${type};`] : []),
        ...(CALLED.test(name)
          ? [
              `const methods_${name}: Given<Pick<Methods<Now.${type}>, keyof Old.${type}>> = {} as Methods<Old.${type}>;`,
            ]
          : []),
      ];
    });
  expect(uses.length).toBeGreaterThan(1);
  return `import type * as Old from "${file.replace(/\.d\.ts$/, ".js")}";
import * as Now from "${join("holdfast", entry)}";
${HELPERS}
${uses.join("\n")}`;
}

/** Release 7cfd61a0 changed these types of acc76cc, so both cannot be supported. docs/compatibility.md lists them. */
const CHANGED_BY_7CFD61A0 =
  /-acc76cc-.* const (\w+_Check|read_Replayed|read_ReplicaContext|keys_ReplayFile|keys_FaultDescription):/;

beforeAll(async () => {
  if (!existsSync(declarationsOf(thisPackage, ".")))
    await execa("node", ["build.mjs", "--types"], { cwd: thisPackage });
}, 900_000);

test.each(releases)(
  "TypeScript programs written against the type declarations of release %s still compile",
  async (release) => {
    const files: string[] = [];
    const project = await unpack(release);
    onTestFinished(() => rmSync(project, { recursive: true, force: true }));
    writeFileSync(join(project, "main.ts"), programFor(project, "."));
    writeFileSync(join(project, "assert.ts"), programFor(project, "./assert"));
    const own = [
      "main.ts",
      "assert.ts",
      "emitted.test.ts",
      "init/my-lock.ts",
      "init/my-crdt.ts",
      "init/harness.config.ts",
    ];
    if (existsSync(join(project, REPLICAS))) own.push("init/my-replicas.ts", "replicas-server.test.ts");
    const simulations = join(project, "simulations");
    if (existsSync(simulations))
      for (const name of readdirSync(simulations, { recursive: true }))
        if (name.endsWith(".sim.ts")) files.push(join(simulations, name));
    // Stub the types of pg, which users supply themselves and which Holdfast does not guarantee.
    writeFileSync(join(project, "pg.d.ts"), 'declare module "pg";');
    files.push(join(project, "pg.d.ts"), ...own.map((name) => join(project, name)));
    const program = ts.createProgram(files, options, host);
    const errors = files.flatMap((name) =>
      program.getSemanticDiagnostics(program.getSourceFile(name)).map(({ file, start, messageText }) => {
        const line = file.text.split("\n")[file.getLineAndCharacterOfPosition(start).line];
        const causes = ts.flattenDiagnosticMessageText(messageText, "\n").split("\n");
        return `${name}: ${line.trim()} ${causes.slice(-2).map((cause) => cause.trim().slice(0, 300))}`;
      }),
    );
    expect(errors.filter((error) => !CHANGED_BY_7CFD61A0.test(error))).toEqual([]);
  },
);
