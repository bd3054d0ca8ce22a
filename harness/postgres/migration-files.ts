// Selects and orders a folder's SQL migration files, and strips their down migrations, by the conventions of common
// migration tools.
import { basename, dirname } from "node:path";

/** The file names of down migrations in golang-migrate, Diesel, Postgrator, Flyway and yoyo. */
const UNDO = /(^|\.)(down|undo|rollback)\.sql$|^\d+\.undo\.|^U\d[\d._]*__/i;
/**
 * A suffix that marks a down migration only if the matching up migration exists, as in db-migrate.
 * `0002_add_cool_down.sql` is an ordinary migration.
 */
const MAY_UNDO = /([_-])(?:down|undo)(\.sql)$/i;
/** Sqitch's folders for scripts that are not part of a deployment. */
const SQITCH_UNDO_FOLDER = /(^|\/)(revert|verify)\//;
/** Flyway callback files that a successful migration does not run. */
const OTHER_CALLBACK = /^(before|after)[A-Za-z]*(Undo|Clean|Info|Repair|Baseline|Error)[A-Za-z]*(__.*)?\.sql$/;
/**
 * node-pg-migrate's section markers. If a file has the up marker, the down marker may come first, and may be followed
 * by any text.
 */
const UP_MIGRATION = /^[ \t]*--[ \t-]*up[ \t]+migration/im;
const DOWN_MIGRATION = /^[ \t]*--[ \t-]*down[ \t]+migration/im;
/** The comment that starts a file's down migration in dbmate, goose, sql-migrate, node-pg-migrate and tern. */
const DOWN_MARK =
  /^[ \t]*--[ \t-]*(migrate:down\b.*|\+(goose|migrate) down\b.*|down migration|create above \/ drop below)[ \t\r-]*$/im;

function isUndo(name: string, names: ReadonlySet<string>): boolean {
  const beside = (pattern: RegExp, ...others: string[]) =>
    pattern.test(name) && others.some((other) => names.has(name.replace(pattern, other)));
  const isInOwnFolder = /(^|\/)down$/i.test(dirname(name)) && beside(/(^|\/)down\//i, "$1up/");
  return (
    UNDO.test(basename(name)) ||
    beside(MAY_UNDO, "$1up$2", "$1do$2", "$2") ||
    beside(SQITCH_UNDO_FOLDER, "$1deploy/") ||
    isInOwnFolder
  );
}

const compareNames = (a: string, b: string): number => a.localeCompare(b, "en", { numeric: true });

/** Reads the version of a Flyway migration or baseline: 1.2 for `V1_2__users.sql`. */
const readVersion = (name: string): string | undefined =>
  /^[VB](\d[\d._]*?)__/.exec(basename(name))?.[1]?.replaceAll("_", ".");

/**
 * Orders files as Flyway does: versioned migrations by version, regardless of their folder, and then repeatable ones.
 */
function toSortKey(name: string): [stage: number, key: string] {
  const file = basename(name);
  const version = readVersion(name);
  if (version) return [1, version];
  if (file.startsWith("R__")) return [2, file];
  return [/^after(Each)?Migrate/.test(file) ? 3 : 0, name];
}

/**
 * Lists the files that Flyway skips on an empty database: unused callbacks, and the versions that its latest baseline
 * replaces.
 */
function listUnusedByFlyway(sorted: readonly string[]): string[] {
  const baseline = sorted.findLast((name) => readVersion(name) && basename(name).startsWith("B"));
  const isReplaced = (name: string, version = readVersion(name)) =>
    baseline && version && name !== baseline && compareNames(version, readVersion(baseline)!) <= 0;
  return sorted.filter((name) => isReplaced(name) || OTHER_CALLBACK.test(basename(name)));
}

/**
 * Sorts a folder's SQL files into migrations to run, down migrations and unused files.
 * @param all every path below the folder, relative to it
 */
export function chooseMigrations(all: readonly string[]): { names: string[]; undoing: string[]; unused: string[] } {
  const sorted = all
    .filter((name) => /\.sql$/i.test(name))
    .sort((a, b) => {
      const [[stage, key], [otherStage, otherKey]] = [toSortKey(a), toSortKey(b)];
      return stage - otherStage || compareNames(key, otherKey);
    });
  const known = new Set(sorted);
  const undoing = sorted.filter((name) => isUndo(name, known));
  const unused = listUnusedByFlyway(sorted);
  return { names: sorted.filter((name) => !undoing.includes(name) && !unused.includes(name)), undoing, unused };
}

/**
 * Lists the migrations that are written in a programming language, which tools such as node-pg-migrate allow beside SQL
 * files.
 */
export const listCodeMigrations = (all: readonly string[]): string[] =>
  all.filter((name) => /^V?\d.*(?<!\.d)\.([cm]?[jt]s|go|py|rb|java)$/.test(basename(name))).sort(compareNames);

/** Removes the down migration from a file's text, without changing line numbers. */
export function removeDownMigration(text: string): string {
  const [up, down] = [text.search(UP_MIGRATION), text.search(DOWN_MIGRATION)];
  if (up < 0 || down < 0) return text.slice(0, DOWN_MARK.exec(text)?.index);
  return up < down ? text.slice(0, down) : text.slice(0, up).replace(/[^\n]/g, "") + text.slice(up);
}
