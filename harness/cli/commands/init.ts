import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join, relative, resolve } from "node:path";
import { simulationRegistry } from "../../../workloads/simulations/registry.ts";
import type { CommandIo } from "../../commands/io.ts";
import { dependsOn, readManifest } from "../../commands/manifest.ts";
import { builtInSimulationFolder } from "../../commands/simulation/find.ts";
import { SCENARIO_COMMAND, SCENARIO_FOLDER, scenarioFiles } from "../../commands/templates/scenario.ts";
import { type Template, templates } from "../../commands/templates/templates.ts";
import { BRIDGED_LANGUAGES } from "../../contracts/module-ref.ts";
import { flag, isSetByUser, option, shellQuote, stringParser } from "../../core/config/option.ts";
import { invalidOptionsError, messageOf, UsageError } from "../../core/errors.ts";
import { languageBridgeFolder } from "../../lock/bridge/languages.ts";
import { defineCommand } from "../command.ts";

const languages: readonly string[] = BRIDGED_LANGUAGES.map(({ name }) => name);
const group = "Files";
/** The registry does not have Holdfast, so its name alone must never be installed. */
const HOLDFAST_SOURCE = "./vendor/holdfast-*.tgz (from `npm pack`, as in its README)";

export const command = defineCommand({
  name: "init",
  positionals: [
    {
      name: "SIMULATION",
      summary:
        "Write only this example: a built-in simulation, `scenario` (a service with a race condition, and its scenario), or a language (a lock in that language, and its bridge)",
      choices: [...simulationRegistry.map(({ name }) => name), "scenario", ...languages],
    },
  ],
  options: {
    dir: option({ group, type: stringParser("DIR"), default: ".", summary: "Folder to write to" }),
    fromApp: flag({ group, summary: "Write only a simulation, based on the latest run of harness app" }),
    ci: flag({
      group,
      summary: "Write only a GitHub Actions workflow that repeats your latest runs and compares base and head",
    }),
    force: flag({ group, summary: "Replace existing files" }),
  },
  examples: [
    { command: "init", does: "lists what can be tested here, and writes examples; existing files do not change" },
    { command: "init --dir locks-under-test", does: "writes the files into another folder" },
    { command: "init rate-limiter", does: "writes a simulation and its program, as a template for your own" },
    { command: "init scenario", does: "writes a small service with a race condition, and its scenario" },
    { command: "init python", does: "writes a lock in Python, and the bridge that runs it" },
  ],
  async run({ options: { values, origins }, positionals: [simulation] }, io) {
    const folder = resolve(io.cwd, values.dir);
    const isOfRuns = values.fromApp || values.ci;
    if (isOfRuns && simulation) throw invalidOptionsError(`Give either ${simulation}, or --from-app and --ci.`);
    const commands = isOfRuns || simulation ? [] : await printScan(io);
    const files = isOfRuns
      ? [
          ...(values.fromApp ? [await makeFileOfService(io.cwd, folder)] : []),
          ...(values.ci ? [await makeFileForCi(io.cwd, isSetByUser(origins.dir))] : []),
        ]
      : simulation
        ? (languages.includes(simulation) ? filesOfLanguage : filesOfSimulation)(simulation)
        : filesFor(commands.find((line) => line.includes(" --bullmq ")));
    for (const { path, does, contents, notes = [] } of files) {
      const file = join(folder, path);
      if (existsSync(file) && !values.force) {
        io.stdout(`kept   ${path} (exists already; --force replaces it)\n`);
        continue;
      }
      write(file, contents);
      io.stdout(`wrote  ${path}: ${does}\n`);
      for (const note of notes) io.stdout(`${note}\n`);
    }
    for (const [name, source] of Object.entries({
      holdfast: HOLDFAST_SOURCE,
      ioredis: "ioredis",
      bullmq: "bullmq",
      pg: "pg",
    })) {
      if (!files.some(({ contents }) => contents.includes(`from "${name}"`))) continue;
      if (canResolve(name, folder) && isNamed(name, folder)) continue;
      io.stdout(`\nThe examples import ${name}, which is not in your package.json: npm i -D ${source}\n`);
    }
    if (values.fromApp)
      io.stdout(`\nNext: npx harness explore ${shellQuote(`./${relative(io.cwd, join(folder, files[0]!.path))}`)}\n`);
    if (values.ci)
      io.stdout(
        "\nThe workflow copies the latest run of each command, except runs with --out. After another run, update it with `harness init --ci --force`.\n",
      );
    if (values.ci && !isNamed("holdfast", folder))
      io.stdout(`\nThe workflow needs holdfast in package.json: npm i -D ${HOLDFAST_SOURCE}\n`);
    if (isOfRuns) return 0;
    if (simulation === "scenario") {
      io.stdout(`\nNext: cd ${shellQuote(relative(io.cwd, join(folder, SCENARIO_FOLDER)))} && ${SCENARIO_COMMAND}\n`);
      return 0;
    }
    if (simulation && languages.includes(simulation)) {
      const lock = files.find(({ path }) => !isBridge(path))!;
      io.stdout(`\nNext: npx harness lock --lock ${shellQuote(`./${relative(io.cwd, join(folder, lock.path))}`)}\n`);
      return 0;
    }
    if (simulation) {
      const file = shellQuote(`./${relative(io.cwd, join(folder, "simulations", simulation, `${simulation}.sim.ts`))}`);
      io.stdout(`\nNext: npx harness explore ${file}\nIts broken version: npx harness explore ${file}#broken\n`);
      return 0;
    }
    io.stdout(
      commands.length > 0
        ? `\nThose files test only Holdfast's examples. To test your own code, run:\n  ${commands[0]}\n`
        : "\nNext: npx harness lock, and npx harness converge\n",
    );
    return 0;
  },
});

/** Prints what can be tested in the project, and returns the commands. */
async function printScan(io: CommandIo): Promise<string[]> {
  const { scanInSandbox } = await import("../../commands/scan/sandboxed.ts");
  const { text, commands } = await scanInSandbox({ folder: io.cwd, showsAll: false }, io);
  io.stdout(`${text}\n`);
  return commands;
}

const noRun = (commands: string, cwd: string): UsageError =>
  new UsageError(
    `There is no run of ${commands} in ${cwd} yet, so there are no options to copy. Run a test first, without --out. For example: npx harness app --virtual --request 'GET /' -- npm start`,
    { code: "NO_RUN" },
  );

async function makeFileOfService(cwd: string, folder: string): Promise<Template> {
  const given = (await import("../../commands/app/stored-options.ts")).findLatestAppArguments(cwd);
  if (!given) throw noRun("harness app", cwd);
  return (await import("../init/service.ts")).makeSimulationFile(given, cwd, folder);
}

/** GitHub reads workflows only at the top of a repository. So the file goes there, unless the user names a folder. */
async function makeFileForCi(cwd: string, isFolderGiven: boolean): Promise<Template> {
  const found = await (await import("../init/subjects.ts")).findSubjects(cwd);
  if (found.length === 0) throw noRun("harness app, lock, explore --lock or converge", cwd);
  const { checkCommands } = await import("../init/check-commands.ts");
  const subjects = await Promise.all(found.map((subject) => checkCommands(subject, cwd)));
  const project = (await import("../init/project.ts")).readProject(cwd);
  const file = (await import("../init/workflow.ts")).makeWorkflow(subjects, project);
  return isFolderGiven
    ? file
    : { ...file, path: relative(join(project.root, project.folder), join(project.root, file.path)) };
}

const filesOfSimulation = (name: string): Template[] =>
  name === "scenario"
    ? scenarioFiles
    : readdirSync(builtInSimulationFolder(name)).map((file) => ({
        path: `simulations/${name}/${file}`,
        does: file.endsWith(".sim.ts")
          ? "the simulation"
          : file.endsWith(".sql")
            ? "its tables"
            : "the program that it tests",
        contents: readFileSync(join(builtInSimulationFolder(name), file), "utf8"),
      }));

const isBridge = (file: string): boolean => file.startsWith("holdfast-bridge.");

const filesOfLanguage = (name: string): Template[] =>
  readdirSync(languageBridgeFolder(name)).map((path) => ({
    path,
    does: isBridge(path)
      ? "the bridge, through which Holdfast calls the locks in this folder"
      : "a lock, to replace with yours",
    contents: readFileSync(join(languageBridgeFolder(name), path), "utf8"),
  }));

/** The templates. The workflow also has the command that tests the workers of the package. */
export function filesFor(application: string | undefined): readonly Template[] {
  if (application === undefined) return templates;
  const step = `
      # This tests your own workers. Run the command on your machine first
      # (node_modules/holdfast/docs/guides/queue-worker.md). Then remove the #.
      # - run: ${application}
      #   if: always()`;
  const before = "\n      - uses: actions/upload-artifact@v7";
  return templates.map((file) => ({ ...file, contents: file.contents.replace(before, () => step + before) }));
}

function write(file: string, contents: string): void {
  try {
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(file, contents);
  } catch (error) {
    throw new UsageError(`${file} cannot be written: ${messageOf(error)}`, { code: "UNWRITABLE", cause: error });
  }
}

/** Whether files in this folder can import a package. */
function canResolve(name: string, folder: string): boolean {
  try {
    createRequire(join(folder, "x.js")).resolve(`${name}/package.json`);
    return true;
  } catch {
    return readManifest(folder).name === name;
  }
}

/**
 * Whether the nearest package.json names this dependency, or belongs to the dependency itself. A transitive dependency
 * is not enough, because it can disappear with the next install.
 */
function isNamed(name: string, folder: string): boolean {
  if (!existsSync(join(folder, "package.json"))) {
    const above = dirname(folder);
    return above === folder || isNamed(name, above);
  }
  const fields = readManifest(folder);
  return fields.name === name || dependsOn(fields, name);
}
