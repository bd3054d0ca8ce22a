import { once } from "node:events";
import { existsSync } from "node:fs";
import { delimiter, dirname, join } from "node:path";
import { UsageError } from "../../core/errors.ts";
import { type Supervisor, spawnForeign } from "../../core/supervisor/parent.ts";
import { openGateway } from "./gateway.ts";

/** The folder of the nearest package.json, where `npm run` would run a command. */
function findProject(file: string): string {
  for (let folder = dirname(file); folder !== dirname(folder); folder = dirname(folder))
    if (existsSync(join(folder, "package.json"))) return folder;
  return dirname(file);
}

export interface CommandOptions {
  /** The file of the simulation. */
  file: string;
  /** That of the server. */
  folder: string;
  supervisor: Supervisor;
  rewrite(sql: string): string;
}

/** Runs a command of the user for real. Only while it runs, a port with a random password leads to the private server. */
export async function runSetupCommand(
  command: string,
  { file, folder, supervisor, rewrite }: CommandOptions,
): Promise<void> {
  let problem: Error | undefined;
  const { environment, password, wasUsed, close } = await openGateway(folder, {
    rewrite,
    fail: (error) => (problem ??= error),
  });
  try {
    const cwd = findProject(file);
    const env = { ...environment, PATH: [join(cwd, "node_modules", ".bin"), process.env.PATH].join(delimiter) };
    const child = spawnForeign(supervisor, "sh", ["-c", command], { cwd, env, stdio: ["ignore", "pipe", "pipe"] });
    let output = "";
    for (const stream of [child.stdout!, child.stderr!])
      stream.setEncoding("utf8").on("data", (text: string) => (output = (output + text).slice(-2_000)));
    const [code, signal] = await once(child, "close");
    const refuse = (what: string) =>
      new UsageError(`The option postgres of ${file}: \`${command}\` ${what}`, { code: "BAD_SIMULATION" });
    if (problem) throw problem;
    if (code !== 0)
      throw refuse(`ended with ${signal ?? `exit code ${code}`}:\n${output.replaceAll(password, "***").trim()}`);
    if (!wasUsed())
      throw refuse(
        "never connected to the private server. It must take its address from DATABASE_URL, or from PGHOST and PGPORT.",
      );
  } finally {
    await close();
  }
}
