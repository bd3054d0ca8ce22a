// `harness scan`: what Holdfast can test in a project, and with which commands. It writes no file and starts no script.
import { realpathSync } from "node:fs";
import { relative } from "node:path";
import { shellLiteral } from "../../core/config/option.ts";
import { formatCountWithNoun } from "../../core/words.ts";
import { findApiTests } from "./api-tests.ts";
import { findLocks } from "./locks.ts";
import { ImportGraph, isInstalled, type Package, readPackages, type Suggestion } from "./project.ts";
import { findSyncCode } from "./sync.ts";
import { findMissingVariables, listPlaceholderKeys } from "./variables.ts";
import { findWorkers, QUEUE_NAMES } from "./workers.ts";

export interface Scan {
  root: string;
  sourceFiles: number;
  /** The suggestions by kind: locks, workers, API tests and sync code. Within a kind, the best comes first. */
  groups: Suggestion[][];
}

export async function scanProject(folder: string): Promise<Scan> {
  const root = realpathSync(folder);
  const packages = readPackages(root);
  const graph = new ImportGraph();
  // The probes' time limits run on this thread, so the reading is done before they start.
  const read = [
    findWorkers(packages, graph),
    packages.flatMap((owner) => findApiTests(owner, packages, graph)),
    packages.flatMap(findSyncCode),
  ];
  const sourceFiles = packages.reduce((sum, { sources }) => sum + sources.length, 0);
  return { root, sourceFiles, groups: [await findLocks(packages), ...read] };
}

/** A suggestion's command, as typed in the folder `cwd`. */
export function formatCommand({ owner, command }: Suggestion, cwd: string): string {
  const folder = relative(realpathSync(cwd), owner.folder);
  return folder === "" ? command : `(cd ${shellLiteral(folder)} && ${command})`;
}

/** How many suggestions of one kind are shown without `--all`. */
const SHOWN_PER_KIND = 3;

export function formatScan({ root, sourceFiles, groups }: Scan, cwd: string, showsAll = false): string {
  const shown = groups.flatMap((group) => (showsAll ? group : group.slice(0, SHOWN_PER_KIND)));
  if (shown.length === 0) return describeNothingFound(sourceFiles);
  const hidden = groups.flat().length - shown.length;
  const blocks = shown.map((suggestion) => {
    const { title, file, verified, notes } = suggestion;
    const status = verified === undefined ? "Not verified: read from the source." : `Verified: ${verified}.`;
    const details = [formatCommand(suggestion, cwd), status, ...notes].flatMap((text) => text.split("\n"));
    return [`${title}, in ${relative(root, file.path)}`, ...details.map((line) => `  ${line}`)].join("\n");
  });
  const preparations = new Set(shown.flatMap(({ owner }) => listPreparations(owner, root)));
  const more = hidden > 0 ? [`harness scan --all lists ${hidden} more.`] : [];
  return `${[...blocks, ...more, ...preparations].join("\n\n").replace(/(?!\n)\p{Cc}/gu, "?")}\n`;
}

const describeNothingFound = (sourceFiles: number): string =>
  `Nothing to test was found in ${formatCountWithNoun(sourceFiles, "source file")}. Holdfast looked for:
  a lock        a module that sets a Redis key with NX, or uses a lock library such as redlock
  a worker      ${QUEUE_NAMES.join(", ")}
  API tests     write requests with supertest, inject, app.request, TestClient or BASE_URL, beside PostgreSQL or Redis
  sync code     a library such as Yjs or Automerge, a CRDT with a merge function, or a client with an outbox
To test something else, see "Test your own code" in node_modules/holdfast/README.md.
`;

const MAX_NAMED_VARIABLES = 20;

/** What the user must do before a package's commands can work. */
function listPreparations(owner: Package, root: string): string[] {
  const place = relative(root, owner.folder);
  const install = isInstalled(owner) ? [] : [`Install the dependencies${place && ` of ${place}`}, and scan again.`];
  const { template = "", names } = findMissingVariables(owner) ?? {};
  if (names === undefined) return install;
  const rest = names.length > MAX_NAMED_VARIABLES ? `, and ${names.length - MAX_NAMED_VARIABLES} more` : "";
  const list = names.slice(0, MAX_NAMED_VARIABLES).join(", ") + rest;
  const keys = listPlaceholderKeys(owner).join(", ");
  const placeholders = keys && `\nIt has only a placeholder for ${keys}. Generate a test key, and pass it with --env.`;
  return [
    ...install,
    `These variables of ${relative(root, template)} are not set: ${list}. harness app takes their values from that file with --env-defaults.${placeholders}`,
  ];
}
