// Keeps tested programs away from the real servers named in the user's environment and `.env` files:
//
// 1. Each address variable is overridden to point to a test server. Loaders such as dotenv do not change variables that
//    are set.
// 2. With `--network host`, the run is rejected if an address cannot be redirected, or if a command would overwrite the
//    variables from a file.
// 3. The sandbox refuses all other addresses, and `watch.ts` then stops the run.

import { statSync } from "node:fs";
import { basename, join, relative, resolve } from "node:path";
import { type EnvFile, findEnvFiles, includeNpmScripts, splitWords } from "../../core/env-files.ts";
import { UsageError } from "../../core/errors.ts";
import { tryOr } from "../../core/try-or.ts";
import { currentSandbox, isNetworkIsolated } from "../current.ts";
import {
  type EnvVariables,
  findServerAddressVariables,
  type ServerAddressVariable,
  type ServerKind,
  type TestServerAddress,
} from "./addresses.ts";

export interface UserServerAddress extends ServerAddressVariable {
  /** The `.env` file that contains the address. Undefined if it comes from the process environment. */
  file: EnvFile | undefined;
  /** Where the address was found, for messages: `DIRECT_URL in .env`. */
  label: string;
  /**
   * False if the variable is overridden or its file is never loaded. Connections to its servers are blocked in either
   * case.
   */
  isInUse: boolean;
}

export interface Project {
  cwd: string;
  environment: EnvVariables;
  /** The user's commands, as lines for the shell. */
  commands: readonly string[];
  /** The variables from `--env`. They are not redirected, and connections to their servers are allowed. */
  given?: EnvVariables;
  /** Further endpoints that the programs may use. */
  allowed?: readonly string[];
}

export const SERVER_DISPLAY_NAMES = { postgres: "PostgreSQL", redis: "Redis" } as const;

export const userServerAccessError = (message: string): UsageError => new UsageError(message, { code: "OWN_SERVER" });

/**
 * The endpoints and socket files of the Redis and PostgreSQL servers that the options name, and that the programs may
 * therefore use.
 */
export function listNamedServers({ commands, given = {} }: Pick<Project, "commands" | "given">): string[] {
  const endpoints = findServerAddressVariables({ ...given, commands: commands.join(" ") }).flatMap(
    ({ endpoints }) => endpoints,
  );
  const sockets = Object.entries(given).flatMap(([, value = ""]) => {
    const path = /^(?:(?:\w+\+)?unix:\/\/)?(\/[^?]+)/.exec(value)?.[1];
    // For PostgreSQL, a HOST variable names the folder that contains the Unix socket.
    return path === undefined ? [] : [path, join(path, `.s.PGSQL.${given.PGPORT ?? 5432}`)].filter(isSocket);
  });
  // An endpoint with a placeholder is one of the run's own.
  return [...endpoints.filter((endpoint) => /^([\w.-]+|\[[\da-f:]+\]):\d+$/.test(endpoint)), ...sockets];
}

const isSocket = (path: string): boolean => tryOr(() => statSync(path).isSocket(), false);

export function findUserServerAddresses(project: Project): UserServerAddress[] {
  const { cwd, environment, commands, given = {} } = project;
  const named = [...listNamedServers(project), ...(project.allowed ?? []), ...(currentSandbox()?.allowed ?? [])];
  const isOwn = (endpoint: string) => !named.includes(endpoint);
  const files = findEnvFiles(cwd, includeNpmScripts(commands, cwd), { ...environment, ...given });
  return [undefined, ...files].flatMap((file) =>
    findServerAddressVariables(file?.variables ?? environment).map((address): UserServerAddress => {
      const { variable, isUrl, endpoints } = address;
      // From a file that may not be loaded, redirect only URLs. Setting its other variables could change how the
      // program behaves.
      const mayBeLoaded = file === undefined || ((file.isLoaded || isUrl) && environment[variable] === undefined);
      return {
        ...address,
        endpoints: endpoints.filter(isOwn),
        file,
        label: `${variable} in ${file ? relative(cwd, file.path) : "the environment"}`,
        isInUse: mayBeLoaded && !(variable in given),
      };
    }),
  );
}

/** The scheme of the user's own DATABASE_URL, which may name a driver, as in `postgresql+asyncpg`. */
export const findDatabaseScheme = (addresses: readonly UserServerAddress[]): string | undefined =>
  addresses.find(({ variable, kind, isInUse }) => variable === "DATABASE_URL" && kind === "postgres" && isInUse)
    ?.scheme;

/** Matches commands that let a `.env` file override existing environment variables. */
const OVERRIDES = /\benv-cmd\b|\bdotenvx?\b.* (-o|--override|--overload)\b|\bDOTENV_CONFIG_OVERRIDE=/i;
/** The words by which a shell loads a file: `. ./.env`, or `export $(grep -v '^#' .env)`. */
const LOADS_IN_SHELL = /^(\.|source|export|eval|xargs)$/;

/** @throws UsageError if one of the user's server addresses cannot be redirected to a test server */
export function assertAddressesRedirectable(addresses: readonly UserServerAddress[], { cwd, commands }: Project): void {
  if (isNetworkIsolated()) return;
  const unsupported = addresses.find(({ isInUse, redirect }) => isInUse && !redirect);
  if (unsupported) {
    const { label, kind, variable } = unsupported;
    throw userServerAccessError(
      `${label} contains the address of your own ${SERVER_DISPLAY_NAMES[kind]} in a format that cannot be redirected to the test server, so nothing was started. ` +
        `Set the variable to an empty value for this run: ${variable}= npx harness …`,
    );
  }
  for (const line of includeNpmScripts(commands, cwd)) {
    const words = splitWords(line);
    const isNamed = (path: string) => words.some((word) => resolve(cwd, word) === path);
    const loads = ({ path }: EnvFile) =>
      OVERRIDES.test(line)
        ? isNamed(path) || basename(path) === ".env"
        : isNamed(path) && words.some((word) => LOADS_IN_SHELL.test(word));
    const restored = addresses.find(({ file, endpoints }) => file && endpoints.length > 0 && loads(file));
    if (!restored) continue;
    throw userServerAccessError(
      `\`${line}\` loads a file that overrides this run's environment variables. ${restored.label} would then point to your own ${SERVER_DISPLAY_NAMES[restored.kind]}, so nothing was started. ` +
        "Load the file without overriding existing variables, as dotenv and node --env-file do, or remove the address from the file.",
    );
  }
}

/** Returns the environment variables that redirect the user's server addresses to the test servers. */
export function redirectAddressesToTestServers(
  addresses: readonly UserServerAddress[],
  servers: Partial<Record<ServerKind, TestServerAddress | undefined>>,
): Record<string, string> {
  const redirected: Record<string, string> = {};
  for (const [kind, server] of Object.entries(servers)) {
    const changes: Record<string, string> = {};
    // Iterate in reverse, so that the first source that defines a variable wins.
    for (const { variable, redirect } of addresses.filter((one) => one.isInUse && one.kind === kind).toReversed()) {
      // Reparse the rewritten value, because one variable (such as a JSON configuration) may contain both Redis and
      // PostgreSQL addresses.
      const [again] = findServerAddressVariables({ [variable]: redirected[variable] }).filter(
        (one) => one.kind === kind,
      );
      if (server) Object.assign(changes, (again?.redirect ?? redirect)?.(server));
    }
    Object.assign(redirected, changes);
  }
  return redirected;
}
