// The shell script that prepares a network namespace. It has only a loopback device, so nothing in it can reach an
// address outside.
import { existsSync, writeFileSync } from "node:fs";
import { isIP } from "node:net";
import { join } from "node:path";
import { shellLiteral as quote } from "../core/config/option.ts";
import type { SandboxSettings } from "./current.ts";
import type { ForwardedEndpoint } from "./forwarded-ports.ts";
import { SENDMAIL_SCRIPT, USUAL_SENDMAIL_PATHS } from "./sendmail.ts";
import { listSockets } from "./sockets.ts";

export const NAME_SERVER_ADDRESS = "127.78.0.1";
/**
 * The address of the default stubs, to which the name server resolves every name. It looks public, because webhook
 * senders refuse private and reserved addresses. Inside the private network, it belongs to the loopback device.
 */
export const STUB_ADDRESS = "11.78.0.1";

/** Run this after the mount script, whose mounts would hide these. */
export function writeNetworkScript(
  { folder, allowed }: SandboxSettings,
  forwarded: readonly ForwardedEndpoint[],
): string {
  function replace(path: string, name: string, text: string, mode = 0o644): string[] {
    if (!existsSync(path)) return [];
    writeFileSync(join(folder, name), text, { mode });
    return [`mount -n --bind ${quote(join(folder, name))} ${path}`];
  }
  const named = forwarded.filter(({ host }) => host !== "localhost");
  const hosts = named.filter(({ host }) => !isIP(host)).map(({ host, addresses }) => `${addresses[0]} ${host}\n`);
  return [
    "ip link set lo up",
    `ip address replace ${STUB_ADDRESS} dev lo`,
    // Let the run answer DNS queries, and serve stubs on ports such as 443.
    "{ echo 0 > /proc/sys/net/ipv4/ip_unprivileged_port_start; } 2> /dev/null || true",
    ...named.filter(({ host }) => isIP(host)).map(({ host }) => `ip address replace ${host} dev lo`),
    ...replace("/etc/resolv.conf", ".resolv.conf", `nameserver ${NAME_SERVER_ADDRESS}\n`),
    ...(hosts.length > 0 ? replace("/etc/hosts", ".hosts", `${hosts.join("")}127.0.0.1 localhost\n`) : []),
    ...USUAL_SENDMAIL_PATHS.flatMap((path) => replace(path, ".sendmail", SENDMAIL_SCRIPT, 0o755)),
    ...listSockets(process.cwd())
      .filter((path) => !allowed.includes(path))
      // A server may have removed its socket in the meantime.
      .map((path) => `mount -n --bind /dev/null ${quote(path)} 2> /dev/null || [ ! -S ${quote(path)} ]`),
  ].join("\n");
}
