// Explains a first job that found no row to work on, which is the usual reason why it fails or does nothing.
import { redactSecrets } from "../../../core/secrets.ts";
import type { Deployment } from "../../../service/host/deployment.ts";
import type { ProxiedCommand } from "../../../service/host/traffic.ts";
import { REDELIVERED_ID } from "../../../service/plan.ts";
import { hasRole } from "../../../service/queues/queues.ts";
import { formatQuery, isOnJobId, listNullColumns, listQueriedTables, readConditions } from "./job-query.ts";
import { draftSeed, type SeedDraft } from "./seed-draft.ts";
import { adviseOnSaving, findSeedFile, type SeedFile } from "./seed-file.ts";

/** Matches PostgreSQL's error for a job's number in place of a UUID. */
const NOT_UUID = new RegExp(`invalid input syntax for type uuid: "${REDELIVERED_ID}"`);

/** The name of a query's first table, as the catalog has it. */
const nameTable = (query: ProxiedCommand): string | undefined =>
  listQueriedTables(query)[0]
    ?.replaceAll('"', "")
    .replace(/^public\./, "");

/** The job's own SELECT and UPDATE statements. */
export const listJobQueries = ({ traffic }: Deployment): ProxiedCommand[] =>
  traffic.log.commands.filter((query) => {
    const table = nameTable(query);
    if (!table || hasRole("owns", table)) return false;
    // A query that the job's retries repeat on several workers looks like a poll.
    return !traffic.isBackgroundKind(query.kind) || readConditions(query).some(isOnJobId);
  });

/**
 * The job's last own statement that found no row, or that needed a UUID to look for one. Earlier ones may only have
 * checked that the job is not done yet.
 */
export function findEmptyQuery(deployment: Deployment): ProxiedCommand | undefined {
  const { entries } = deployment.traffic.log;
  return listJobQueries(deployment).findLast(({ sql = "", entries: [sent] }) => {
    if (!sent) return false;
    const reply = entries.slice(entries.indexOf(sent)).find((one) => one.kind === "reply" && one.text === sent.text);
    if (NOT_UUID.test(reply?.reply ?? "")) return true;
    return /^select/i.test(sql.trim())
      ? reply?.reply === "no rows"
      : reply?.reply === "UPDATE 0" && /returning/i.test(sql);
  });
}

function adviseOnUuid({ options: { plan }, traffic }: Deployment, error: string): string | undefined {
  if (![error, ...traffic.log.entries.map(({ reply = "" }) => reply)].some((text) => NOT_UUID.test(text)))
    return undefined;
  return `The job needs a UUID as its id. In ${"command" in plan.work ? "--start" : "--data"}, write {uuid} instead of {id}.`;
}

/** No row would help a query that compares with NULL. The value usually comes from a foreign key that the job read. */
async function adviseOnNull(deployment: Deployment, query: ProxiedCommand, column: string): Promise<string> {
  const { tables } = await deployment.data.readCatalog();
  const read = new Set(listJobQueries(deployment).map((one) => nameTable(one)!));
  const [source] = [...read].flatMap((table) =>
    Object.entries(tables[table]?.links ?? {})
      .filter(([, link]) => link.table === nameTable(query) && link.column === column)
      .map(([name]) => `${table}.${name}`),
  );
  const seed = findSeedFile(deployment.postgresSetup, deployment.options.cwd);
  const where = seed.isGiven ? seed.name : "the job's rows";
  const advice = source
    ? `If it comes from ${source}, set that column in ${where}, and insert the row that it refers to.`
    : `Set that value in the job's data, or in ${where}.`;
  return `Its value for ${column} is null, which matches no row. ${advice}`;
}

function adviseOnDraft({ hasRow, lines }: SeedDraft, seed: SeedFile): string {
  const draft = lines.map((line) => `\n  ${redactSecrets(line)}`).join("");
  if (!hasRow)
    return `If the job needs that row, ${adviseOnSaving(seed, draft ? "this draft" : "its INSERT")}.${draft}`;
  const next = adviseOnSaving(seed, draft ? "this draft" : "an UPDATE");
  return `The row exists, but does not meet all conditions. To change it, ${next}.${draft}`;
}

/** Undefined if the row was there, and the job has changed it, as before a retry. */
async function adviseOnQuery(deployment: Deployment, query: ProxiedCommand): Promise<string | undefined> {
  const { data } = deployment;
  const [nullColumn] = listNullColumns(query);
  if (nullColumn) return await adviseOnNull(deployment, query, nullColumn);
  const drafts = await data.inEachDatabase((one) => draftSeed(one, query));
  const draft = drafts.find(Boolean) ?? { hasRow: false, lines: [] };
  if (draft.hasRow && nameTable(query)! in (await data.readChanges())) return undefined;
  const seed = findSeedFile(deployment.postgresSetup, deployment.options.cwd);
  // If no condition could be read, only the file shows that the draft has been applied.
  const isApplied = !draft.hasRow && draft.lines.length > 0 && seed.sql.includes(draft.lines.at(-1)!);
  return adviseOnDraft(isApplied ? { hasRow: true, lines: [] } : draft, seed);
}

/**
 * Undefined unless a query of the job's last run found nothing, or needed a UUID. A user who lacks both the UUID and
 * the row is told of both, which saves a run.
 * @param error the error with which the job has failed
 */
export async function explainMissingRows(deployment: Deployment, error = ""): Promise<string | undefined> {
  const [query, useUuid] = [findEmptyQuery(deployment), adviseOnUuid(deployment, error)];
  const advice = query && (await adviseOnQuery(deployment, query));
  if (!query || !advice) return useUuid;
  return [useUuid, `This query of the job found no row:\n  ${formatQuery(query)}`, advice].filter(Boolean).join("\n");
}
