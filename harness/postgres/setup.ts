import { dirname, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { z } from "zod";

/** The error code with which a simulation process asks its parent to start PostgreSQL. */
export const NEEDS_POSTGRES = "NEEDS_POSTGRES";

const pathSchema = z.union([z.string().min(1), z.instanceof(URL).transform((url) => fileURLToPath(url))]);

const commandSchema = z.strictObject({ command: z.string().min(1) });

/** Joins the values of a repeated `--postgres`, which run in order. */
export const STEP_SEPARATOR = " && ";

/**
 * Parses the `postgres` option into serializable data. A setup function cannot be sent to another process, so only its
 * presence is recorded.
 */
export const postgresSetupSchema = z.union(
  [
    z.literal(true).transform(() => ({ files: [] as string[] })),
    z.custom((value) => typeof value === "function").transform(() => ({ isFunction: true as const })),
    pathSchema.transform((path) => ({ files: [path] })),
    z.array(pathSchema).transform((files) => ({ files })),
    commandSchema,
    z
      .array(z.union([pathSchema.transform((path) => ({ files: [path] })), commandSchema]))
      .transform((steps) => ({ steps })),
  ],
  { error: 'expected true, a function, the paths of SQL files, or { command: "npx prisma migrate deploy" }' },
);

export type PostgresSetup = z.infer<typeof postgresSetupSchema>;

/** Resolves a path relative to the simulation file. */
export const resolveFrom = (simulation: string, path: string): string => resolve(dirname(simulation), path);
