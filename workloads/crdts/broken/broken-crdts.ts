import type { CrdtAdapter, CrdtModule, Mutant } from "../../../harness/contracts/crdt-adapter.ts";
import { zoo } from "../zoo.ts";

/** The name and the mistake of a CRDT that is broken on purpose. Both come from zoo.ts. */
export interface BrokenHead {
  name: string;
  broken: Mutant;
}

/** A data type that gets its name from the zoo. */
export type Unnamed<Type> = Omit<Type, "name" | "broken">;

type Maker = (broken: BrokenHead, options: Readonly<Record<string, unknown>>) => object;

/**
 * The CRDTs of one module, by name.
 * @param makers the functions that make the adapters, by their names in zoo.ts
 * @param adapterOptions the options of the adapters that have any, by the same names
 */
export function brokenCrdts(
  makers: Readonly<Record<string, Maker>>,
  adapterOptions: Readonly<Record<string, CrdtModule["adapterOptions"]>> = {},
): Readonly<Record<string, CrdtModule>> {
  const modules = Object.entries(makers).map(([name, make]): [string, CrdtModule] => {
    const [, wrongThought, ...caughtBy] = zoo[name]!;
    const head: BrokenHead = { name: `broken/${name}`, broken: { wrongThought, caughtBy } };
    const createAdapter = (options: Readonly<Record<string, unknown>>) => make(head, options) as CrdtAdapter;
    return [head.name, { createAdapter, adapterOptions: adapterOptions[name] ?? {} }];
  });
  return Object.fromEntries(modules);
}
