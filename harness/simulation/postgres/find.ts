import { existsSync, readdirSync, realpathSync } from "node:fs";
import { dirname, join } from "node:path";
import { UnavailableError } from "../../core/errors.ts";
import { onPath, thisMachine } from "../../redis/find-system.ts";

/** Programs of PostgreSQL that can be run here. */
export interface PostgresInstallation {
  /** The folder of `postgres` and `initdb`. */
  bin: string;
  /** A folder that holds all that they need beside the system's libraries. */
  root: string;
  libraries: string[];
}

export async function findPostgres(_options: object = {}): Promise<PostgresInstallation> {
  const debian = "/usr/lib/postgresql";
  const versions = existsSync(debian) ? readdirSync(debian).map((version) => join(debian, version, "bin")) : [];
  const initdb = onPath(thisMachine(), "initdb");
  const bin = process.env.HARNESS_POSTGRES_BIN ?? (initdb ? dirname(realpathSync(initdb)) : versions.at(-1));
  if (bin) return { bin, root: dirname(bin), libraries: [] };
  throw new UnavailableError(
    "This simulation needs PostgreSQL. Install it, or set HARNESS_POSTGRES_BIN to the folder of initdb.",
    { code: "NO_POSTGRES" },
  );
}
