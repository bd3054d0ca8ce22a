import { readdirSync } from "node:fs";
import { describe, expect, it } from "vitest";
import { crdtRegistry } from "../../../workloads/crdts/registry.ts";
import { exchange, loadAdapter, sites, someOperations } from "./fixture.ts";

const broken = crdtRegistry.filter(({ family }) => family === "broken");

describe("the deliberately broken CRDTs", () => {
  it("are registered exactly as their modules export them", async () => {
    const folder = new URL("../../../workloads/crdts/broken/", import.meta.url);
    const files = readdirSync(folder).filter((name) => name !== "broken-crdts.ts");
    const exported = await Promise.all(
      files.map(async (name) => Object.keys((await import(`${folder}${name}`)).crdts)),
    );
    expect(broken.map(({ name }) => name).sort()).toEqual(exported.flat().sort());
    expect(broken.length).toBeGreaterThanOrEqual(57);
  });

  it.each(broken.map(({ name }) => name))("%s matches its registry entry and runs without throwing", async (name) => {
    const entry = broken.find((each) => each.name === name);
    const adapter = await loadAdapter(name);
    expect(adapter.name).toBe(name);
    expect(entry).toMatchObject({
      summary: `Wrong assumption: ${adapter.broken?.wrongThought}`,
      caughtBy: adapter.broken?.caughtBy,
    });
    const all = sites(adapter);
    for (const each of someOperations(adapter)) for (const { replica } of all) replica.apply(each);
    if (adapter.encodings.some(({ kind }) => kind === "full")) exchange(adapter, all);
    for (const { replica } of all) expect(replica.value()).toBeTypeOf("object");
  });
});
