import { DEFAULT_VALUES, type Operation } from "../../../harness/contracts/crdt-fields.ts";
import { ROW_FIELDS } from "../policies/row.ts";
import {
  DOCUMENT_MERGES,
  type Document,
  DocumentReplica,
  type DocumentSaved,
  documentAdapter,
  mergeDocuments,
} from "../types/document.ts";
import { mergeCounters } from "../types/pn-counter.ts";
import { mapGet, mapWithout, mergeMaps } from "../types/sorted-map.ts";
import { brokenCrdts } from "./broken-crdts.ts";

export const crdts = brokenCrdts({
  "shallow-merge": (broken) => documentAdapter({ ...broken, replica: ShallowMerge }),

  "drops-one-sided-keys": (broken) => documentAdapter({ ...broken, replica: DropsOneSidedKeys }),

  "json-key-order": (broken) => documentAdapter({ ...broken, replica: JsonKeyOrder }),

  "values-lost-in-codec": (broken) => documentAdapter({ ...broken, fields: EVERY_VALUE, replica: ValuesLostInCodec }),

  "prototype-keys": (broken) => documentAdapter({ ...broken, replica: PrototypeKeys }),

  "deletion-without-timestamp": (broken) => documentAdapter({ ...broken, replica: DeletionWithoutTimestamp }),
});

/** The row schema, extended to require that special values such as `NaN`, `-0` and `undefined` are preserved. */
const EVERY_VALUE = ROW_FIELDS.map((field) => (field.type === "map" ? { ...field, values: DEFAULT_VALUES } : field));

/**
 * Deliberate bug: merges counters shallowly, like `{ ...ours, ...theirs }`, so an incoming counter replaces the local
 * one.
 */
class ShallowMerge extends DocumentReplica {
  protected override merge(theirs: Document): Document {
    return mergeDocuments(this.document, theirs, {
      ...DOCUMENT_MERGES,
      counters: (a, b) => mergeMaps(a, b, (_, counter) => counter),
    });
  }
}

class DropsOneSidedKeys extends DocumentReplica {
  protected override merge(theirs: Document): Document {
    return mergeDocuments(this.document, theirs, {
      ...DOCUMENT_MERGES,
      counters: ({ keys, values }, b) => ({
        keys,
        values: values.map((counter, at) => mergeCounters(counter, mapGet(b, keys[at] as string) ?? counter)),
      }),
    });
  }
}

/**
 * Deliberate bug: compares state as JSON with keys in arrival order, so equal documents get different hashes or ETags.
 */
class JsonKeyOrder extends DocumentReplica {
  private readonly order: string[] = [];

  override state(): unknown {
    const registers = new Map(this.document.fields.keys.map((key, at) => [key, this.document.fields.values[at]]));
    this.noteKeys(this.document);
    return JSON.stringify(this.order.map((key) => [key, registers.get(key)]));
  }

  override value(): unknown {
    this.noteKeys(this.document);
    return super.value();
  }

  private noteKeys({ fields }: Document): void {
    for (const key of fields.keys) if (!this.order.includes(key)) this.order.push(key);
  }
}

class ValuesLostInCodec extends DocumentReplica {
  override save(): DocumentSaved {
    return JSON.parse(JSON.stringify(super.save()));
  }
}

class PrototypeKeys extends DocumentReplica {
  override value(): unknown {
    const { fields, ...others } = super.value() as { fields: ReadonlyMap<string, unknown> };
    const plain: Record<string, unknown> = {};
    for (const [key, value] of fields) plain[key] = value;
    return { fields: plain, ...others };
  }
}

class DeletionWithoutTimestamp extends DocumentReplica {
  override apply(operation: Operation): string | undefined {
    if (operation.kind !== "delete") return super.apply(operation);
    this.tick();
    this.document = { ...this.document, fields: mapWithout(this.document.fields, operation.key) };
    return undefined;
  }
}
