import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { mapOf } from "../../../../workloads/crdts/types/sorted-map.ts";
import {
  commonVersion,
  compareTags,
  covers,
  dominates,
  emptyVersion,
  formatTag,
  hasTag,
  mergeVersions,
  nextTag,
  type Tag,
  type Tags,
  unionTags,
  withoutTags,
  withTag,
} from "../../../../workloads/crdts/types/version-vector.ts";

const version = (entries: Record<string, number>) => mapOf(Object.entries(entries));

describe("version vectors", () => {
  it("number each region's operations consecutively, and record which of them have been seen", () => {
    const first = nextTag(emptyVersion(), "fra");
    expect(first).toEqual({ region: "fra", sequence: 1 });
    const one = withTag(emptyVersion(), first);
    expect(nextTag(one, "fra").sequence).toBe(2);
    expect(covers(one, first)).toBe(true);
    expect(covers(one, { region: "cai", sequence: 1 })).toBe(false);
    expect(withTag(one, first)).toBe(one);
  });

  it("dominate another only if they are at least as high in every region", () => {
    expect(dominates(version({ fra: 2, cai: 1 }), version({ fra: 2 }))).toBe(true);
    expect(dominates(version({ fra: 2 }), version({ fra: 2, cai: 1 }))).toBe(false);
    expect(dominates(version({ fra: 9 }), version({ cai: 1 }))).toBe(false);
    expect(dominates(emptyVersion(), emptyVersion())).toBe(true);
  });

  it("merge to the per-region maximum, and intersect to the minimum", () => {
    expect(mergeVersions(version({ fra: 2, cai: 1 }), version({ fra: 1, iad: 3 }))).toEqual(
      version({ fra: 2, cai: 1, iad: 3 }),
    );
    expect(commonVersion([version({ fra: 2, cai: 1 }), version({ fra: 1, iad: 3 })])).toEqual(version({ fra: 1 }));
    expect(commonVersion([])).toEqual(emptyVersion());
  });
});

const tags: fc.Arbitrary<Tags> = fc
  .uniqueArray(fc.record({ region: fc.constantFrom("cai", "fra"), sequence: fc.integer({ min: 1, max: 12 }) }), {
    selector: formatTag,
  })
  .map((list) => list.sort(compareTags));

const names = (list: Tags) => list.map(formatTag);

describe("sorted lists of CRDT operation tags", () => {
  it("support set union, difference and membership", async () => {
    await fc.assert(
      fc.property(tags, tags, (a, b) => {
        const both = new Set([...names(a), ...names(b)]);
        expect(new Set(names(unionTags(a, b)))).toEqual(both);
        expect(unionTags(a, b)).toHaveLength(both.size);
        expect([...unionTags(a, b)].sort(compareTags)).toEqual(unionTags(a, b));
        expect(names(withoutTags(a, b))).toEqual(names(a).filter((name) => !names(b).includes(name)));
        for (const tag of a) expect(hasTag(b, { ...tag })).toBe(names(b).includes(formatTag(tag)));
      }),
    );
  });

  it("order sequence numbers numerically", () => {
    const ten: Tag = { region: "fra", sequence: 10 };
    expect(compareTags({ region: "fra", sequence: 9 }, ten)).toBeLessThan(0);
    expect(compareTags({ region: "cai", sequence: 11 }, ten)).toBeLessThan(0);
  });

  it("are returned unchanged when a union or difference has no effect", () => {
    const list: Tags = [{ region: "fra", sequence: 1 }];
    expect(unionTags(list, [{ region: "fra", sequence: 1 }])).toBe(list);
    expect(withoutTags(list, [{ region: "fra", sequence: 2 }])).toBe(list);
  });
});
