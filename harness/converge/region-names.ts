// The names that a user gives to the regions. They become the ids of the replicas.

const NAME = /^[a-z][\w-]{0,15}$/i;

/**
 * Whether a replica id belongs to a region. After total data loss, a region's new replica gets a numeric suffix, as in
 * `fra2`.
 */
export const isIdOfRegion = (id: string, region: string): boolean =>
  id.startsWith(region) && /^\d*$/.test(id.slice(region.length));

/** Validates the user's region names. Returns an error message, or undefined if they are valid. */
export function findRegionNameError(names: readonly string[]): string | undefined {
  for (const [index, name] of names.entries()) {
    if (!NAME.test(name))
      return `"${name}" is not a valid region name: use a letter, then up to 15 letters, digits, - or _.`;
    if (name === "new" || (name === "server" && index > 0))
      return `"${name}" is the id of ${name === "new" ? "a replica that joins late" : "the server, which comes first"}: use another name.`;
    const other = names.find((one, at) => at !== index && isIdOfRegion(name, one));
    if (other === name) return `"${name}" is given twice: each region needs a unique name.`;
    if (other) return `"${name}" could be the id of ${other} after it has lost its data: use another name.`;
  }
  return undefined;
}
