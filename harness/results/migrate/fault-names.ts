// Before 0.12, searches had their own names for three faults. No search uses those names now, so renaming needs no
// version check.
import { RENAMED_FAULTS } from "../../contracts/search-faults.ts";

/** The fields that contain the names of a search's faults, or objects that do. */
const FIELDS_WITH_FAULTS = new Set([
  "counterexample",
  "covered",
  "defaultFaults",
  "faults",
  "further",
  "known",
  "name",
  "passedOver",
  "passesOver",
  "schedule",
  "search",
  "struck",
]);

/**
 * Renames the faults in a stored schedule, known finding or search result. It runs before validation, so it accepts any
 * value.
 * @param isApp true for a finding of `harness app --virtual`, which stored its fault `refuse` as `redis-kill`
 */
export function renameSearchFaults<Stored>(stored: Stored, isApp = false): Stored {
  const rename = (value: unknown): unknown => {
    if (Array.isArray(value)) return value.map(rename);
    if (typeof value !== "object" || value === null)
      return isApp && value === "redis-kill" ? "refuse" : (RENAMED_FAULTS.get(value) ?? value);
    return Object.fromEntries(
      Object.entries(value).map(([key, field]) => [key, FIELDS_WITH_FAULTS.has(key) ? rename(field) : field]),
    );
  };
  return rename(stored) as Stored;
}

/** Renames the faults of each search in a result that has not been validated yet. */
export function renameFaultsOfResult(stored: unknown): unknown {
  const { kind, isApp, simulations, redelivery } = Object(stored);
  if (kind === "app" && redelivery) return { ...(stored as object), redelivery: renameFaultsOfResult(redelivery) };
  if (kind !== "simulation") return stored;
  const renamed = renameSearchFaults(stored as object, isApp === true);
  return Array.isArray(simulations) ? { ...renamed, simulations: simulations.map(renameFaultsOfResult) } : renamed;
}
