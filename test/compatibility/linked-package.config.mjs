// Vitest transforms a linked package, but not an installed one. On a busy machine, that can use up the timeout of a
// stored test.
export default { test: { server: { deps: { external: [/\/dist\//] } } } };
