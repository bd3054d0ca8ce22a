import type { CrdtAdapter, CrdtModule, Mutant } from "../../../harness/contracts/crdt-adapter.ts";
import { zoo } from "../zoo.ts";

/** The name and bug description of a deliberately broken CRDT, both from the list in zoo.ts. */
export interface BrokenHead {
  name: string;
  broken: Mutant;
}

/** A CRDT definition without its name and bug description, which zoo.ts supplies. */
export type Unnamed<Type> = Omit<Type, "name" | "broken">;

type Maker = (broken: BrokenHead, options: Readonly<Record<string, unknown>>) => object;

/**
 * Builds a module's deliberately broken CRDTs, adding each one's metadata from zoo.ts.
 * @param makers the adapter factories, keyed by their names in zoo.ts
 * @param adapterOptions the options that some adapters accept, under the same keys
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
