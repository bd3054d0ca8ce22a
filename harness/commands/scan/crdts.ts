// Finds hand-written CRDTs by their merge functions, and prints the templates of a `defineReplicas` definition. Names
// do not tell whether replicas exchange states or operations, so the user chooses.
import { basename } from "node:path";
import { formatRerunCommand } from "../../core/config/rerun-command.ts";
import { type Export, formatImport, listExports, listMembers } from "./exports.ts";
import { formatTemplate, JAVASCRIPT, locate, type Package, type SourceFile, type Suggestion } from "./project.ts";
import { isFunction, parseSource } from "./syntax.ts";

const CRDT_TYPE = /lww|\b(g|pn|or|2p|mv).?(counter|set|map|register)\b/i;
/** Tells a CRDT's merge from one of settings or of sorted lists. */
const CRDT_WORD =
  /crdt|last.?writer?.?wins|(vector|logical).?clock|version.?vector|lamport|\bhlc\b|tombstone|replica(?![tb])/i;
const CRDT_LIBRARY = /["'](yjs|@automerge\/|loro-crdt)/;
const MERGE = /^merge|Merge$|^join$/;
/** A method that takes another replica's operation. */
const APPLY = /^(apply|integrate|receive|handle)(Remote\w*|Op|Operation)?$|^remoteOp/;

const EDIT = 'change app.data, with pick(["a", "b"]) as a key and pick.fresh() as a value';
const OF_STATES = [
  `  actions: { edit: (app, pick) => undefined /* TODO: ${EDIT} */ },`,
  "  state: (app) => undefined /* TODO: the state that another replica gets */,",
  "  merge: (app, theirs) => undefined /* TODO: merge that state into app.data */,",
];
const OF_OPERATIONS = [
  "  actions: { edit: (app, pick) => app.send(undefined /* TODO: make that change, and give its operation */) },",
  "  receive: (app, operation) => undefined /* TODO: apply that operation to app.data */,",
  '  network: { order: "causal", survivesDuplicates: false }, // Keep only what your transport guarantees.',
];

export function findCrdts(owner: Package): Suggestion[] {
  const sources = owner.sources.filter(
    ({ name, text, isTest }) => !isTest && JAVASCRIPT.test(name) && !CRDT_LIBRARY.test(text),
  );
  const merging = sources
    .filter(({ name, text }) => [CRDT_TYPE, CRDT_WORD].some((word) => word.test(`${name} ${text}`)))
    .flatMap((file) =>
      listCrdts(file)
        .map((crdt) => suggestTest(owner, file, crdt))
        .slice(0, 1),
    );
  if (merging.length > 0) return merging;
  return sources
    .filter(({ name }) => CRDT_TYPE.test(basename(name)) || /^crdts?\./i.test(basename(name)))
    .filter(({ text }) => /\b(class|function)\b|=>/.test(text))
    .map((file) => suggestTest(owner, file));
}

/** The exported classes and objects with a merge method. Undefined stands for a module that exports the function. */
function listCrdts({ text, path }: SourceFile): (Export | undefined)[] {
  const program = /merge|join|apply|integrate|receive|remoteOp/i.test(text) && parseSource(text, path);
  const exports = program ? listExports(program) : [];
  const owners = exports.filter(({ value }) =>
    listMembers(value).some(([name = "", node]) => (MERGE.test(name) || APPLY.test(name)) && isFunction(node)),
  );
  const exportsMerge = exports.some(({ name = "", value }) => MERGE.test(name) && isFunction(value));
  return exportsMerge ? [...owners, undefined] : owners;
}

function suggestTest(owner: Package, file: SourceFile, crdt?: Export): Suggestion {
  const path = `${crdt?.name ?? basename(file.name).replace(JAVASCRIPT, "")}.replicas.mjs`;
  const notes = [
    formatTemplate(`First save this as ${locate(path, owner)}, and replace each TODO:`, [
      'import { defineReplicas } from "holdfast";',
      formatImport(crdt, file.name, "crdt"),
      "export default defineReplicas({",
      "  create: ({ id, send }) => ({ id, send, data: undefined /* TODO: a new replica with this id */ }),",
      ...OF_STATES,
      "  view: (app) => undefined /* TODO: what a user sees, without ids and clocks */,",
      "});",
    ]),
    formatTemplate("If replicas exchange operations, replace actions, state and merge with:", OF_OPERATIONS),
  ];
  const command = formatRerunCommand("converge", { crdt: `./${path}` });
  return { title: `A hand-written CRDT${crdt?.name ? `, ${crdt.name}` : ""}`, file, owner, command, notes };
}
