// The names that a user gives to the regions. They become the ids of the replicas.

const NAME = /^[a-z][\w-]{0,15}$/i;

/** A replica that has lost everything comes back with a number after the id of its region. */
export const isIdOfRegion = (id: string, region: string): boolean =>
  id.startsWith(region) && /^\d*$/.test(id.slice(region.length));

/** Why these cannot be the names of regions, as a sentence. Undefined: they can. */
export function findFlawOfNames(names: readonly string[]): string | undefined {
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
