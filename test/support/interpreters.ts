import { spawnSync } from "node:child_process";

/**
 * Finds an interpreter that succeeds with `args`. /usr/bin is tried after PATH, because Debian's packages are installed
 * only for it.
 */
const findInterpreter = (name: string, ...args: string[]): string | undefined =>
  [name, `/usr/bin/${name}`].find((program) => spawnSync(program, args, { stdio: "ignore" }).status === 0);

export const findGo = () => findInterpreter("go", "version");
export const findPython = () => findInterpreter("python3", "--version");
export const findPythonWithRedis = () => findInterpreter("python3", "-c", "import redis");
export const findPythonWithCelery = () => findInterpreter("python3", "-c", "import celery, redis");
export const findRubyWithRedis = () => findInterpreter("ruby", "-e", 'require "redis"');
export const findPhpWithSymfonyLock = () =>
  findInterpreter("php", "-r", 'require "Symfony/Component/Lock/autoload.php"; new Redis();');
export const findSidekiq = () => findInterpreter("sidekiq", "--version");
