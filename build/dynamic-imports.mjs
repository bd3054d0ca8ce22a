/**
 * In a split bundle, `import()` of a CommonJS module gives only `default`, while Node and the type checker also give
 * its named exports. Such code works from the sources, and fails in the package.
 * @param metafile what esbuild says of the build
 */
export function refuseDynamicCommonJs({ inputs }) {
  for (const [importer, { imports }] of Object.entries(inputs)) {
    const found = imports.find(({ kind, path }) => kind === "dynamic-import" && inputs[path]?.format === "cjs");
    if (!found) continue;
    throw new Error(
      `${importer} has import("${found.original}"), which is CommonJS and loses its named exports in the bundle. ` +
        "Import it statically in a module of its own, and load that module with import().",
    );
  }
}
