import { execFileSync } from "node:child_process";

const isRoot = process.getuid?.() === 0;

/**
 * Prefix this to a command to run it in a network whose only loopback address is 127.0.0.1, as on macOS.
 * An ordinary user needs a user namespace for that, whose capabilities the command does not inherit.
 */
export const alone = [
  "unshare",
  ...(isRoot ? [] : ["--map-current-user", "--keep-caps"]),
  "--net",
  "sh",
  "-c",
  'ip link set lo up && ip addr del 127.0.0.1/8 dev lo && ip addr add 127.0.0.1/32 dev lo && exec "$@"',
  "sh",
  ...(isRoot ? [] : ["setpriv", "--ambient-caps=-all", "--inh-caps=-all"]),
] as const;

export function canBeAlone(): boolean {
  try {
    execFileSync(alone[0], [...alone.slice(1), "true"], { stdio: "ignore" });
    return true;
  } catch {
    return false;
  }
}
