// Which files of a folder make the schema, in which order, and which part of each. Each tool for migrations has its own names.
import { basename, dirname } from "node:path";

/** These names always mean an undo: of golang-migrate, Diesel, Postgrator, Flyway and yoyo. */
const UNDO = /(^|\.)(down|undo|rollback)\.sql$|^\d+\.undo\.|^U\d[\d._]*__/i;
/** Such a name means an undo only beside the file that it undoes, as with db-migrate. `0002_add_cool_down.sql` is none. */
const MAY_UNDO = /([_-])(?:down|undo)(\.sql)$/i;
/** The folders of Sqitch beside `deploy`. */
const SQITCH_UNDO_FOLDER = /(^|\/)(revert|verify)\//;
/** The callbacks of Flyway that a migration without errors does not run. */
const OTHER_CALLBACK = /^(before|after)[A-Za-z]*(Undo|Clean|Info|Repair|Baseline|Error)[A-Za-z]*(__.*)?\.sql$/;
/** In a file with the first of these marks, node-pg-migrate takes the second with any text behind it, and in either order. */
const UP_MIGRATION = /^[ \t]*--[ \t-]*up[ \t]+migration/im;
const DOWN_MIGRATION = /^[ \t]*--[ \t-]*down[ \t]+migration/im;
/** The line after which a file undoes its migration: of dbmate, goose, sql-migrate, node-pg-migrate and tern. */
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

/** The version of a migration or a baseline of Flyway: 1.2 for `V1_2__users.sql`. */
const readVersion = (name: string): string | undefined =>
  /^[VB](\d[\d._]*?)__/.exec(basename(name))?.[1]?.replaceAll("_", ".");

/** Flyway runs its versions in their order in whatever folder they lie, so V1 before V1.1, and then its repeatable files. */
function toSortKey(name: string): [stage: number, key: string] {
  const file = basename(name);
  const version = readVersion(name);
  if (version) return [1, version];
  if (file.startsWith("R__")) return [2, file];
  return [/^after(Each)?Migrate/.test(file) ? 3 : 0, name];
}

/** On an empty database, Flyway's latest baseline takes the place of all versions up to its own. */
function listUnusedByFlyway(sorted: readonly string[]): string[] {
  const baseline = sorted.findLast((name) => readVersion(name) && basename(name).startsWith("B"));
  const isReplaced = (name: string, version = readVersion(name)) =>
    baseline && version && name !== baseline && compareNames(version, readVersion(baseline)!) <= 0;
  return sorted.filter((name) => isReplaced(name) || OTHER_CALLBACK.test(basename(name)));
}

/** @param all the paths in and below a folder, relative to it */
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

/** Migrations that are programs, as node-pg-migrate allows them beside SQL files. */
export const listPrograms = (all: readonly string[]): string[] =>
  all.filter((name) => /^V?\d.*(?<!\.d)\.([cm]?[jt]s|go|py|rb|java)$/.test(basename(name))).sort(compareNames);

/** The text of a file without the part that undoes it. Its lines keep their numbers. */
export function cutDownPart(text: string): string {
  const [up, down] = [text.search(UP_MIGRATION), text.search(DOWN_MIGRATION)];
  if (up < 0 || down < 0) return text.slice(0, DOWN_MARK.exec(text)?.index);
  return up < down ? text.slice(0, down) : text.slice(0, up).replace(/[^\n]/g, "") + text.slice(up);
}
