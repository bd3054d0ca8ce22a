import { chmodSync, mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { shellLiteral } from "../core/config/option.ts";
import {
  type FindSystem,
  onPath,
  parseVersionOutput,
  type RedisContainer,
  type RedisInstallation,
} from "./find-system.ts";

const ENGINES = ["docker", "podman"] as const;
/** The newest release of the current major version. */
export const REDIS_IMAGE = "docker.io/library/redis:8";
const ANSWER_TIMEOUT_MS = 5_000;
const PULL_TIMEOUT_MS = 300_000;

/** The settings for running one of a Redis image's programs in a container. */
interface ContainerRun {
  container: RedisContainer;
  /** The `uid:gid` that owns the container's files. Absent if the engine's virtual machine maps ownership. */
  user?: string | undefined;
  /** Name of the container. Absent: the engine chooses one. */
  name?: string;
  /** A host folder to mount at the same path in the container. */
  folder?: string;
  /** The port to publish on 127.0.0.1, if the container does not use the host's network. */
  port?: number;
  env?: Readonly<Record<string, string>>;
  program: readonly string[];
}

export function containerArguments(run: ContainerRun): string[] {
  const { container, user, name, folder, port, env = {}, program } = run;
  const published = container.network === "published" && port !== undefined;
  return [
    "run",
    "--rm",
    "--interactive",
    ...(name === undefined ? [] : ["--name", name]),
    ...(container.network === "host" ? ["--network", "host"] : []),
    ...(published ? ["--publish", `127.0.0.1:${port}:${port}`] : []),
    ...(user === undefined ? [] : ["--user", user]),
    ...(folder === undefined ? [] : ["--volume", `${folder}:${folder}`, "--workdir", folder]),
    ...Object.entries(env).flatMap(([key, value]) => ["--env", `${key}=${value}`]),
    // The image's own entry point would load its modules, which a server on this machine does not have either.
    "--entrypoint",
    program[0]!,
    container.image,
    ...program.slice(1),
  ];
}

/**
 * Finds a working container engine, pulls the Redis image if necessary, and writes wrapper scripts for its programs
 * into the cache folder. If no engine works, returns the reason as a string.
 */
export async function findContainer(
  system: FindSystem,
  cache: string,
  onProgress: (line: string) => void = () => {},
): Promise<RedisInstallation | string> {
  const reasons: string[] = [];
  for (const name of ENGINES) {
    const engine = onPath(system, name);
    if (!engine) continue;
    const answer = await system.run(engine, ["version", "--format", "{{.Server.Version}}"], {
      timeoutMs: ANSWER_TIMEOUT_MS,
    });
    if (answer.exitCode !== 0) {
      reasons.push(`${name} does not answer`);
      continue;
    }
    const container: RedisContainer = {
      engine,
      image: REDIS_IMAGE,
      network: system.platform === "linux" ? "host" : "published",
    };
    onProgress(`Using ${name} with the image ${REDIS_IMAGE} (pulled now if it is missing)`);
    const version = await imageVersion(system, container);
    if (typeof version === "string") reasons.push(`${name}: ${version}`);
    else return { how: "container", ...version, ...writeWrappers(system, container, cache), env: {}, container };
  }
  return reasons.join("; ") || "no container engine (docker, podman) on PATH";
}

async function imageVersion(system: FindSystem, container: RedisContainer) {
  const run = containerArguments({ container, program: ["redis-server", "--version"] });
  const { stdout, stderr } = await system.run(container.engine, run, { timeoutMs: PULL_TIMEOUT_MS });
  return parseVersionOutput(stdout) ?? (stderr.trim().split("\n").at(-1) || "its image does not run");
}

/** Writes scripts that start the image's programs, so that each program has a path. */
function writeWrappers(system: FindSystem, container: RedisContainer, cache: string) {
  const folder = join(cache, "container");
  mkdirSync(folder, { recursive: true });
  const write = (program: string) => {
    const path = join(folder, program);
    const words = [container.engine, ...containerArguments({ container, user: userOf(system), program: [program] })];
    writeFileSync(path, `#!/bin/sh\nexec ${words.map(shellLiteral).join(" ")} "$@"\n`);
    chmodSync(path, 0o755);
    return path;
  };
  return { server: write("redis-server"), cli: write("redis-cli"), benchmark: write("redis-benchmark") };
}

/** Returns the `uid:gid` that should own a container's files: the current user on Linux, and undefined elsewhere. */
export function userOf({ platform, uid, gid }: Pick<FindSystem, "platform" | "uid" | "gid">): string | undefined {
  return platform === "linux" && uid !== undefined ? `${uid}:${gid}` : undefined;
}
