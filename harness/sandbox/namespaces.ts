// Finds the command that starts a program in Linux namespaces of its own, or says why this system has none.
import { spawnSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";

/** Returns the words that run a setup script as the owner of new namespaces, and then the program that follows them. */
export type NamespaceLauncher = (setup: string) => string[];

/** Drops the user namespace's capabilities, which only the setup needs. */
const WITHOUT_CAPABILITIES = ["setpriv", "--ambient-caps=-all", "--inh-caps=-all"];
const NOBODY = 65_534;

/** The shell stays as process 1, because it reaps orphans. When it exits, the kernel kills all that is left. */
const OWN_PROCESSES = ["--pid", "--fork", "--kill-child", "--mount-proc"];

function listLaunchers(hasPrivateNetwork: boolean): NamespaceLauncher[] {
  const asUser = (...mapping: string[]) => ({
    user: ["--user", ...mapping, "--keep-caps"],
    last: WITHOUT_CAPABILITIES,
  });
  // Root in a container may need a user namespace too. Map root to `nobody` there, because PostgreSQL refuses to run as
  // root.
  const owners =
    process.getuid?.() === 0
      ? [{ user: [], last: [] }, asUser(`--map-user=${NOBODY}`, `--map-group=${NOBODY}`)]
      : [asUser("--map-current-user")];
  // A container that masks parts of /proc cannot mount a new one. Its processes are apart from the machine's anyway.
  return owners.flatMap(({ user, last }) =>
    [OWN_PROCESSES, []].map((processes) => (setup: string) => [
      "unshare",
      ...user,
      ...processes,
      ...(hasPrivateNetwork ? ["--net"] : []),
      "--ipc",
      "--mount",
      "sh",
      "-c",
      `(set -e; PATH=$PATH:/usr/sbin:/sbin\n${setup}\n)\n[ $? = 0 ] && cd "$PWD" && "$@"; exit`,
      "sh",
      ...last,
    ]),
  );
}

/** Returns a launcher that works on this system. Otherwise returns the reason, with the next step. */
export function findNamespaceLauncher(hasPrivateNetwork = true): NamespaceLauncher | string {
  let reason = "Only Linux has namespaces.";
  const trial = `${hasPrivateNetwork ? "ip link set lo up\n" : ""}mount -n -o remount,bind,ro /`;
  for (const launcher of process.platform === "linux" ? listLaunchers(hasPrivateNetwork) : []) {
    const [file, ...args] = launcher(trial);
    const { status, stderr, error } = spawnSync(file!, [...args, "true"], {
      env: { ...process.env, LC_ALL: "C" },
      encoding: "utf8",
    });
    if (status === 0) return launcher;
    const failure = error?.message ?? (stderr.trim().split("\n")[0] || `${file} exited with ${status}`);
    reason = `${failure}. ${explainNamespaceFailure(failure)}`;
  }
  return reason;
}

/**
 * Whether this launcher's setup runs as the machine's root, and not in a user namespace, as in a rootless container.
 */
export const isMachineRoot = (launcher: NamespaceLauncher): boolean =>
  !launcher("").includes("--user") && (readSystemFile("/proc/self/uid_map")?.endsWith(" 4294967295") ?? true);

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
