// A private network is a network namespace of Linux that has only its own loopback device. Nothing in it can reach an address outside.
import { existsSync, readFileSync } from "node:fs";
import { UnavailableError } from "../core/errors.ts";
import { runCommand } from "../core/run-command.ts";
import { SENDMAIL_SCRIPT, USUAL_SENDMAIL_PATHS } from "./sendmail.ts";

/** The loopback address of a private network's name server, and of the default stubs to which it resolves every name. */
export const STUB_ADDRESS = "127.78.0.1";

let isInside = false;

/** Whether this process runs in a private network. There, every port is free, and only the run can reach it. */
export const isInPrivateNetwork = (): boolean => isInside;

/** Marks this process as running in a private network. Call it only in a process started by `findNamespaceLauncher`'s command. */
export function markProcessAsInPrivateNetwork(): void {
  isInside = true;
}

/**
 * The namespace setup script. It enables loopback, and mounts over common database Unix sockets and `sendmail`, which a
 * network namespace does not isolate. Where it can, it also lets the run answer DNS queries and serve stubs on ports such as 443.
 */
const PREPARE = `(
  set -e
  PATH=$PATH:/usr/sbin:/sbin
  ip link set lo up
  for path in /run/postgresql /run/pgbouncer /run/redis* /run/valkey* /run/keydb* /var/run/postgresql /var/run/redis*; do
    if [ -d "$path" ]; then mount -n -t tmpfs none "$path"; fi
  done
  for path in /tmp/.s.PGSQL.* /tmp/redis* /tmp/valkey* /run/redis* /run/valkey*; do
    if [ -S "$path" ]; then mount -n --bind /dev/null "$path"; fi
  done
  { echo 0 > /proc/sys/net/ipv4/ip_unprivileged_port_start; } 2> /dev/null || true
  if resolver=$(mktemp 2> /dev/null); then
    echo "nameserver ${STUB_ADDRESS}" > "$resolver"
    chmod 644 "$resolver"
    mount -n --bind "$resolver" /etc/resolv.conf 2> /dev/null || true
    rm "$resolver"
  fi
  for path in ${USUAL_SENDMAIL_PATHS.join(" ")}; do
    if [ -f "$path" ] && script=$(mktemp); then
      printf %s '${SENDMAIL_SCRIPT}' > "$script"
      chmod 755 "$script"
      mount -n --bind "$script" "$path"
      rm "$script"
    fi
  done
)
[ $? = 0 ] && exec "$@"`;

const ENTER = ["--net", "--mount", "sh", "-c", PREPARE, "sh"];
/** Drops the user namespace's capabilities, which are needed only to set up the network and mounts. */
const WITHOUT_CAPABILITIES = ["setpriv", "--ambient-caps=-all", "--inh-caps=-all"];
const NOBODY = 65_534;

function listLaunchers(): string[][] {
  const asUser = (...mapping: string[]) => [
    "unshare",
    "--user",
    ...mapping,
    "--keep-caps",
    ...ENTER,
    ...WITHOUT_CAPABILITIES,
  ];
  if (process.getuid?.() !== 0) return [asUser("--map-current-user")];
  // Root in a container may need a user namespace too. Map root to `nobody` there, because PostgreSQL refuses to run as root.
  return [["unshare", ...ENTER], asUser(`--map-user=${NOBODY}`, `--map-group=${NOBODY}`)];
}

/**
 * Returns the command prefix that runs a program in a new network namespace.
 * @throws UnavailableError with the reason, if this system forbids that
 */
export async function findNamespaceLauncher(): Promise<string[]> {
  let reason = "It needs the namespaces of Linux.";
  for (const launcher of process.platform === "linux" ? listLaunchers() : []) {
    const failure = await tryLauncher(launcher);
    if (failure === undefined) return launcher;
    reason = `${failure}. ${explainNamespaceFailure(failure)}`;
  }
  throw new UnavailableError(
    `Holdfast cannot create a private network on this system. ${reason} With --network host, the run uses this machine's network, and only Node processes are prevented from reaching your own Redis and PostgreSQL.`,
    { code: "NO_PRIVATE_NETWORK" },
  );
}

/** Tests a namespace launcher. Returns its error message, or undefined on success. */
async function tryLauncher([file, ...args]: readonly string[]): Promise<string | undefined> {
  const { exitCode, stderr } = await runCommand(file!, [...args, "true"], { env: { ...process.env, LC_ALL: "C" } });
  return exitCode === 0 ? undefined : stderr.trim().split("\n")[0] || `${file} exited with ${exitCode}`;
}

const readSystemFile = (path: string): string | undefined =>
  existsSync(path) ? readFileSync(path, "utf8").trim() : undefined;

/** The likely cause of a failed launch, with the next step. */
export function explainNamespaceFailure(failure: string, read = readSystemFile): string {
  if (/ENOENT|not found|unrecognized option/.test(failure))
    return "Install iproute2, and a current util-linux with unshare, mount and setpriv.";
  const causes = [
    (read("/.dockerenv") ?? read("/run/.containerenv")) !== undefined &&
      "This is a container, and Docker's default profiles forbid unshare and mount. Start it with --security-opt seccomp=unconfined --security-opt apparmor=unconfined.",
    read("/proc/sys/kernel/apparmor_restrict_unprivileged_userns") === "1" &&
      "AppArmor restricts user namespaces, as it does on Ubuntu 24.04, including GitHub's runners. To allow them: `sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0`.",
    read("/proc/sys/kernel/unprivileged_userns_clone") === "0" &&
      "Only root may create user namespaces. To allow it for all users: `sudo sysctl -w kernel.unprivileged_userns_clone=1`.",
    ...["user", "net", "mnt"].map(
      (kind) =>
        read(`/proc/sys/user/max_${kind}_namespaces`) === "0" &&
        `The limit of ${kind} namespaces is 0. To raise it: \`sudo sysctl -w user.max_${kind}_namespaces=1000\`.`,
    ),
  ];
  return causes.filter(Boolean).join(" ") || "A sandbox or a security policy may forbid namespaces.";
}
