// The one launcher of the user's code: it starts a process of Holdfast in a new sandbox. All that this process starts
// inherits it.
import { randomBytes } from "node:crypto";
import { accessSync, chmodSync, constants, copyFileSync, mkdirSync, realpathSync, writeFileSync } from "node:fs";
import { homedir, tmpdir } from "node:os";
import { join } from "node:path";
import { persistentCacheFolder, resolveDistFile } from "../core/folders.ts";
import { type NodeChild, startNodeChild } from "../core/node-child.ts";
import { withStorageErrors } from "../core/storage-error.ts";
import { makeSupervisedTempFolder, type Supervisor } from "../core/supervisor/parent.ts";
import { tryOr } from "../core/try-or.ts";
import { SANDBOX_FILES, type SandboxSettings } from "./current.ts";
import { type ForwardedEndpoint, forwardPorts, listForwardedEndpoints, reach } from "./forwarded-ports.ts";
import { resolveLinks } from "./guard/files.ts";
import { addGuardOption } from "./guard/processes.ts";
import { isOnDisk, writeMountScript } from "./mounts.ts";
import { findNamespaceLauncher, isMachineRoot, type NamespaceLauncher } from "./namespaces.ts";
import { writeNetworkScript } from "./private-network.ts";
import { fileOfRecord } from "./record.ts";
import { SENDMAIL_REFUSALS_VARIABLE } from "./sendmail.ts";
import { listListeningPorts } from "./traps.ts";

/** What the code in a sandbox may reach. All paths are absolute. */
export interface SandboxPolicy {
  network: "private" | "host";
  /** The endpoints, as `normalizeHostPort` writes them, and the socket paths that the user named. */
  allowed: readonly string[];
  /** The existing files and folders that may really be changed. */
  writable: readonly string[];
  /** The project's folders, whose changes are thrown away, like those of the home folder. */
  protected: readonly string[];
  /** The entries of a writable folder that must stay as they are, by their real paths. */
  frozen?: readonly string[];
  /**
   * Whether the user may change the project while the sandbox runs. An overlay would keep showing the old files, so
   * they are read-only instead.
   */
  followsProject?: boolean;
  /** Files that the run must be able to write. They are real only if there is no layer. */
  scratchFiles: readonly string[];
  /** The option for which Holdfast itself needs the machine's network, such as `--toxiproxy`. */
  sharesNetworkFor?: string | undefined;
}

export interface OpenSandbox extends NodeChild {
  settings: SandboxSettings;
  /** The endpoints for which the process must call `handOverPorts`. */
  forwarded: readonly ForwardedEndpoint[];
  closePorts(): void;
}

/** The path of a Unix socket has at most 104 bytes, and PostgreSQL's is two temporary folders deep. */
const LONGEST_TEMP_FOLDER = 40;
const OTHER_TEMP_FOLDER = "another folder in the variable TMPDIR";

/** Starts one of Holdfast's built files in a sandbox. The supervisor removes the sandbox's folder. */
export async function openSandbox(entry: string, policy: SandboxPolicy, supervisor: Supervisor): Promise<OpenSandbox> {
  const isPrivate = policy.network === "private";
  const launcher =
    isPrivate && policy.sharesNetworkFor
      ? `${policy.sharesNetworkFor} needs this machine's network. With --network host, namespaces can still protect your files.`
      : findNamespaceLauncher(isPrivate);
  const hasNamespaces = typeof launcher !== "string";
  const temporary = chooseTempFolder();
  const inTemporary = <Value>(write: () => Value) => withStorageErrors(temporary, write, OTHER_TEMP_FOLDER);
  const folder = inTemporary(() => makeFolder(supervisor, temporary));
  const scratchFolders = policy.scratchFiles.map((file) => join(file, ".."));
  const resolveAll = (paths: readonly (string | undefined)[]) =>
    paths.flatMap((path) => (path ? resolveLinks(path) : []));
  const settings: SandboxSettings = {
    folder,
    ownerPid: process.pid,
    network: isPrivate && !hasNamespaces ? "guarded" : policy.network,
    files: hasNamespaces ? "layered" : "guarded",
    whyGuarded: hasNamespaces ? undefined : launcher,
    allowed: policy.allowed.map((target) => (target.startsWith("/") ? resolveLinks(target) : target)),
    outsidePorts: isPrivate && hasNamespaces ? listListeningPorts() : [],
    writable: resolveAll([
      folder,
      persistentCacheFolder(),
      ...policy.writable,
      ...(hasNamespaces ? [] : policy.scratchFiles),
    ]),
    protected: resolveAll([
      ...policy.protected,
      ...(hasNamespaces ? [findHome(), tmpdir(), "/tmp", ...scratchFolders] : []),
    ]),
    frozen: policy.frozen ?? [],
    redisPassword: randomBytes(16).toString("hex"),
    distFolder: realpathSync(resolveDistFile("")),
  };
  inTemporary(() => writeFileSync(join(folder, SANDBOX_FILES.settings), JSON.stringify(settings)));
  const forwarded = settings.network === "private" ? await keepReachable(listForwardedEndpoints(settings.allowed)) : [];
  const sockets = settings.allowed.filter((target) => target.startsWith("/"));
  const readOnly = policy.followsProject ? resolveAll(policy.protected) : [];
  const writeSetup = (chosen: NamespaceLauncher) =>
    [
      writeMountScript(settings, {
        store: makeLayerStore(supervisor, temporary),
        sockets,
        readOnly,
        isMachineRoot: isMachineRoot(chosen),
      }),
      ...(isPrivate ? [writeNetworkScript(settings, forwarded)] : []),
    ].join("\n");
  const started = startNodeChild(entry, {
    name: "The sandbox",
    supervisor,
    launcher: hasNamespaces ? launcher(inTemporary(() => writeSetup(launcher))) : [],
    outputs: ["inherit"],
    env: {
      ...process.env,
      PWD: process.cwd(),
      TMPDIR: folder,
      [SENDMAIL_REFUSALS_VARIABLE]: fileOfRecord(settings),
      NODE_OPTIONS: addGuardOption(folder, process.env.NODE_OPTIONS),
      // npm would write its log to the home folder, and ask the registry for updates.
      npm_config_logs_dir: folder,
      npm_config_update_notifier: "false",
      // pnpm would install packages before it runs a script.
      pnpm_config_verify_deps_before_run: "false",
    },
  });
  return { ...started, settings, forwarded, closePorts: forwardPorts(started.child, forwarded) };
}

const chooseTempFolder = (): string => (resolveLinks(tmpdir()).length > LONGEST_TEMP_FOLDER ? "/tmp" : tmpdir());

/** A container that runs under a bare user id has no home folder, and sets HOME to `/`. */
const findHome = (): string | undefined => tryOr(() => (homedir() === "/" ? undefined : homedir()), undefined);

/**
 * Makes the folder for the overlays' layers, on a disk if possible. `/var/tmp` is on one even where `/tmp` is in
 * memory.
 */
function makeLayerStore(supervisor: Supervisor, temporary: string): string {
  const isUsable = (folder: string) =>
    isOnDisk(folder) && tryOr(() => accessSync(folder, constants.W_OK) === undefined, false);
  const parent = ["/var/tmp", temporary, persistentCacheFolder() ?? temporary].find(isUsable);
  const store = makeSupervisedTempFolder(supervisor, parent ?? temporary);
  // The kernel and some programs leave folders that even their owner cannot empty.
  supervisor.ownCommand(["chmod", "-R", "u+rwX", store]);
  return store;
}

function makeFolder(supervisor: Supervisor, temporary: string): string {
  const folder = makeSupervisedTempFolder(supervisor, temporary);
  // Under root, PostgreSQL and some programs switch to another user, who needs a temporary folder too, but may not list
  // it.
  const isRoot = process.getuid?.() === 0;
  const share = (name: string, mode: number) => isRoot && chmodSync(join(folder, name), mode);
  share("", 0o1733);
  const { ports, servers, processes, layers } = SANDBOX_FILES;
  for (const name of [ports, servers, processes, layers]) mkdirSync(join(folder, name));
  writeFileSync(join(folder, SANDBOX_FILES.refusals), "");
  share(SANDBOX_FILES.refusals, 0o622);
  copyFileSync(resolveDistFile("harness/sandbox/guard.cjs"), join(folder, SANDBOX_FILES.guard));
  return folder;
}

/**
 * A forwarded port accepts every connection. So a server that is down is not forwarded, and its clients get their usual
 * error.
 */
async function keepReachable(endpoints: readonly ForwardedEndpoint[]): Promise<ForwardedEndpoint[]> {
  const sockets = await Promise.all(endpoints.map(reach));
  return endpoints.filter((_, at) => sockets[at]?.destroy());
}
