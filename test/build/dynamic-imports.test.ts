import { build } from "esbuild";
import { expect, test } from "vitest";
import { refuseDynamicCommonJs } from "../../build/dynamic-imports.mjs";

async function check(contents) {
  const options = { bundle: true, platform: "node", format: "esm", write: false, metafile: true };
  refuseDynamicCommonJs((await build({ stdin: { contents, resolveDir: "." }, ...options })).metafile);
}

test("the build rejects a dynamic import() of a bundled CommonJS package, and allows other imports", async () => {
  await expect(check('await import("cluster-key-slot")')).rejects.toThrow(
    'import("cluster-key-slot"), which is CommonJS',
  );
  await check('import slotOf from "cluster-key-slot"; slotOf("a"); await import("tinyqueue"); await import("node:fs")');
});
