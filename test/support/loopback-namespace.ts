import { execFileSync } from "node:child_process";

const isRoot = process.getuid?.() === 0;

/**
 * A command prefix that runs the command in a network namespace whose only loopback address is 127.0.0.1, as on macOS.
 * A non-root user also needs a user namespace. The command does not inherit that namespace's capabilities.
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
