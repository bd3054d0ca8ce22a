// Chooses a placeholder for each value of a job's data that the source does not show.
import { join } from "node:path";
import { readSource } from "../../lock/call/imports.ts";
import type { Package } from "./project.ts";

/** Placeholders for job data, chosen by the field's name. */
const PLACEHOLDERS: readonly (readonly [RegExp, unknown])[] = [
  [/e?mail(Address)?$|^(to|b?cc|from|replyTo|recipient)$/i, "user{id}@example.com"],
  [/(url|link)$/i, "https://example.com/{id}"],
  [/(amount|count|quantity|price|total)$/i, 1],
  // A limit of 1 would refuse the second delivery, and so hide what the job does with it.
  [/([lL]imit|[qQ]uota)$|^max([A-Z_]|$)/, 100],
  [/^(attempts?|retries|priority|delay)$|[a-z](Ms|Seconds|_ms|_seconds)$/, 1],
  [/^(is|has|should)[A-Z_]/, false],
];

/** Matches a field such as `id`, `orderId` or `order_id`, and captures what it is the id of. */
const ID_FIELD = /^(?:(\w*[a-z])(?:Id|ID|_id)|id)$/;
/** Matches the start of a table in SQL, Prisma, Drizzle or TypeORM, and captures its name. */
const TABLE_START =
  /\bcreate table (?:if not exists )?(?:"?\w+"?\.)?"?(\w+)|^model (\w+) \{|\bpgTable\(\s*["'](\w+)|@Entity\([^)]*\)\s*(?:export )?class (\w+)/gim;
const KEY_DEFINITION = /@Primary\w*Column.*|(?:^|[({,])[ \t]*"?id"?[ :][^,\n]*/m;

/** Makes `order_items` equal to `orderItem`. */
const toSingularName = (name: string): string =>
  name.toLowerCase().replaceAll("_", "").replace(/ies$/, "y").replace(/e?s?$/, "");

/** Whether each table's `id` is a UUID, by the table's singular name. */
function readKeyTypes(packages: readonly Package[]): Map<string, boolean> {
  const texts = packages.flatMap(({ folder, schemas, sources }) => [
    ...schemas.map((name) => readSource(join(folder, name))),
    ...sources.flatMap(({ text, isTest }) => (isTest ? [] : text)),
  ]);
  const keys = texts.flatMap((text) =>
    [...text.matchAll(TABLE_START)].flatMap((start, at, all): [string, boolean][] => {
      const key = KEY_DEFINITION.exec(text.slice(start.index, all[at + 1]?.index))?.[0];
      return key === undefined ? [] : [[toSingularName(start.slice(1).find(Boolean)!), /uuid/i.test(key)]];
    }),
  );
  return new Map(keys);
}

/** The key types of each list of packages. A project may have many workers, and reading them takes all its sources. */
const keyTypes = new WeakMap<readonly Package[], Map<string, boolean>>();

/** An id whose table is unknown is a UUID only if all tables have one. */
function isUuid(field: string, packages: readonly Package[]): boolean {
  const [isId, subject = ""] = ID_FIELD.exec(field) ?? [];
  if (!isId) return false;
  const types = keyTypes.getOrInsertComputed(packages, readKeyTypes);
  return types.get(toSingularName(subject)) ?? (types.size > 0 && types.values().every(Boolean));
}

/** A job's data as JSON. @param packages those whose schemas may have the job's rows */
export const formatJobData = (data: object, packages: readonly Package[]): string =>
  JSON.stringify(data, (field, value: unknown) => {
    const isData = typeof value !== "object" || Array.isArray(value) || Object(value).constructor === Object;
    if (value !== undefined && isData) return value;
    return PLACEHOLDERS.find(([name]) => name.test(field))?.[1] ?? (isUuid(field, packages) ? "{uuid}" : "{id}");
  });
