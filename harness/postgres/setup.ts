import { dirname, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { z } from "zod";

/** The code of the error by which a simulating process asks its parent for a server. */
export const NEEDS_POSTGRES = "NEEDS_POSTGRES";

const pathSchema = z.union([z.string().min(1), z.instanceof(URL).transform((url) => fileURLToPath(url))]);

/** The option `postgres`, as data that can go to another process. A function stays where it is. */
export const postgresSetupSchema = z.union(
  [
    z.literal(true).transform(() => ({ files: [] as string[] })),
    z.custom((value) => typeof value === "function").transform(() => ({ isFunction: true as const })),
    pathSchema.transform((path) => ({ files: [path] })),
    z.array(pathSchema).transform((files) => ({ files })),
    z.strictObject({ command: z.string().min(1) }),
  ],
  { error: 'expected true, a function, the paths of SQL files, or { command: "npx prisma migrate deploy" }' },
);

export type PostgresSetup = z.infer<typeof postgresSetupSchema>;

/** Paths are relative to the file of the simulation. */
export const resolveFrom = (simulation: string, path: string): string => resolve(dirname(simulation), path);
