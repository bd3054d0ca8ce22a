// Chooses the value of `--postgres` for a package.
import { existsSync } from "node:fs";
import { basename, join, posix, relative } from "node:path";
import { shellLiteral } from "../../core/config/option.ts";
import { readSource } from "../../lock/call/imports.ts";
import { dependsOn } from "../manifest.ts";
import type { Package } from "./project.ts";
import { formatRun } from "./start-command.ts";

const CLIENTS = ["pg", "postgres", "pg-promise", "slonik", "pg-boss", "graphile-worker"];
const PYTHON_CLIENT = /^(import|from) (psycopg|asyncpg)|postgresql(\+\w+)?:\/\/|backends\.postgresql/m;
/** Matches a file that may reach the database, directly or through an ORM. */
const USES_DATABASE =
  /["'](pg|postgres|pg-\w+|slonik|knex|kysely|(@nestjs\/)?(typeorm|sequelize)|drizzle-orm|@mikro-orm)\b|prisma/i;
/** Matches migration scripts that do something other than apply the migrations to the server that they are given. */
const NOT_APPLYING =
  /creat|generat|make|new|down|undo|revert|roll|reset|drop|status|show|list|seed|docker|^(pre|post)/i;

/** The command with which each tool applies its migrations, by the name of its package. */
const MIGRATORS = {
  "drizzle-kit": "npx drizzle-kit push --force",
  knex: "npx knex migrate:latest",
  "sequelize-cli": "npx sequelize-cli db:migrate",
  "db-migrate": "npx db-migrate up",
  "node-pg-migrate": "npx node-pg-migrate up",
};

interface DatabaseSetup {
  setup: string;
  notes: string[];
}

/**
 * Undefined if the program does not use PostgreSQL.
 * @param loads the files that the program loads, if they are known
 */
export function findDatabaseSetup(
  owner: Package,
  packages: readonly Package[],
  loads?: ReadonlySet<string>,
): DatabaseSetup | undefined {
  const own = findOwnSetup(owner, loads);
  if (own && own.notes.length === 0) return own;
  // A workspace often keeps its client, its schema or both in a package that the others depend on.
  const shared = listWorkspaceDependencies(owner, packages).flatMap((other) => {
    const found = findOwnSetup(other, undefined);
    return found ? { ...found, setup: relocate(found.setup, relative(owner.folder, other.folder), other) } : [];
  });
  return shared.find(({ notes }) => notes.length === 0) ?? own ?? shared[0];
}

/** The project's packages that a package depends on, directly or not, the nearest first. */
function listWorkspaceDependencies(owner: Package, packages: readonly Package[]): Package[] {
  const found = new Set([owner]);
  for (const { manifest } of found)
    for (const other of packages) if (dependsOn(manifest, other.manifest.name ?? "")) found.add(other);
  return [...found].slice(1);
}

/** Rewrites another package's setup, so that it works from here. @param folder that package's relative path */
function relocate(setup: string, folder: string, other: Package): string {
  if (setup === "empty") return setup;
  return existsSync(join(other.folder, setup)) ? posix.join(folder, setup) : `cd ${shellLiteral(folder)} && ${setup}`;
}

function findOwnSetup(owner: Package, loads: ReadonlySet<string> | undefined): DatabaseSetup | undefined {
  const { folder, manifest, schemas, sources } = owner;
  const prisma = schemas.find((name) => /provider\s*=\s*"postgres/.test(readSource(join(folder, name))));
  const usesPostgres =
    prisma !== undefined ||
    CLIENTS.some((name) => dependsOn(manifest, name)) ||
    sources.some(({ name, text }) => name.endsWith(".py") && PYTHON_CLIENT.test(text));
  if (!usesPostgres || (loads && ![...loads].some((file) => USES_DATABASE.test(readSource(file))))) return undefined;
  // A program that migrates its database as it starts might fail on tables that exist already.
  if (prisma === undefined && [...(loads ?? [])].some((file) => /^migrat\w*\.\w+$/.test(basename(file))))
    return { setup: "empty", notes: [] };
  const setup = prisma === undefined ? findMigration(owner) : formatPrismaCommand(prisma, schemas);
  if (setup !== undefined) return { setup, notes: [] };
  return {
    setup: "empty",
    notes: ["No schema was found. Unless the program creates its tables, give --postgres an SQL file or a command."],
  };
}

function formatPrismaCommand(schema: string, schemas: readonly string[]): string {
  const hasMigrations = schemas.some((name) => name.endsWith("/migration.sql"));
  const flag = schema.startsWith("prisma/") ? "" : ` --schema ${shellLiteral(schema)}`;
  return `npx prisma ${hasMigrations ? "migrate deploy" : "db push"}${flag}`;
}

/** Whether a script reads an SQL file that the package does not have. It has probably been replaced. */
const readsMissingFile = (script: string, { folder }: Package): boolean =>
  !/\bcd /.test(script) &&
  [...script.matchAll(/(?<=^|[\s"'=<])(?<!> *)\w[\w./-]*\.sql\b/g)].some(([file]) => !existsSync(join(folder, file)));

function findMigration(owner: Package): string | undefined {
  const { manifest, schemas, sources } = owner;
  const [script] = Object.entries(manifest.scripts)
    .filter(([, line]) => !readsMissingFile(line, owner))
    .flatMap(([name, line]) =>
      /migrat/i.test(name) && !NOT_APPLYING.test(`${name} ${line.replace(/\S*[/.]\S*/g, "")}`) ? name : [],
    )
    .sort((a, b) => a.length - b.length);
  if (script !== undefined) return `npm run ${shellLiteral(script)}`;
  const tool = Object.entries(MIGRATORS).find(([name]) => dependsOn(manifest, name))?.[1];
  if (tool !== undefined) return tool;
  const dataSource = sources.find(({ text, isTest }) => !isTest && /new DataSource\(.*\bmigrations\b/s.test(text));
  if (dataSource && !/(synchronize|migrationsRun): true/.test(dataSource.text)) {
    const cli = dataSource.name.endsWith(".ts") ? "typeorm-ts-node-commonjs" : "typeorm";
    return `npx ${cli} migration:run -d ${shellLiteral(dataSource.name)}`;
  }
  if (sources.some(({ name }) => name === "manage.py")) return "python manage.py migrate";
  if (sources.some(({ name, text }) => name.endsWith("env.py") && text.includes("alembic")))
    return "alembic upgrade head";
  // A module that exports its migration does nothing when it is run.
  const program = sources.find(
    ({ name, text, isTest }) => !isTest && /(^|\/)migrate\.[cm]?[jt]s$/.test(name) && !/\bexports?\b/.test(text),
  );
  if (program) return formatRun(program, owner);
  const files = schemas.filter((name) => name.endsWith(".sql"));
  const [first] = files;
  const schema = files.find((name) => /(^|\/)(schema|structure|init|db|database)\.sql$/.test(name));
  return schema ?? (files.length > 1 && first!.includes("/") ? posix.dirname(first!) : first);
}
