// Finds hand-written CRDTs by their merge functions, and drafts a `defineReplicas` definition for each. The draft
// guesses from names what each function does and takes, so the user must check it.
import { basename } from "node:path";
import { formatRerunCommand } from "../../core/config/rerun-command.ts";
import { type Export, isClass, listExports, listMembers } from "./exports.ts";
import { JAVASCRIPT, type Package, type SourceFile, type Suggestion } from "./project.ts";
import { isFunction, nameOf, parseSource, type SyntaxNode, walk } from "./syntax.ts";

const CRDT_TYPE = /lww|\b(g|pn|or|2p|mv).?(counter|set|map|register)\b/i;
/** Tells a CRDT's merge from one of settings or of sorted lists. */
const CRDT_WORD =
  /crdt|last.?writer?.?wins|(vector|logical).?clock|version.?vector|lamport|\bhlc\b|tombstone|replica(?![tb])/i;
const CRDT_LIBRARY = /["'](yjs|@automerge\/|loro-crdt)/;
const MERGE = /^merge|Merge$|^join$/;
/** The method with which a CRDT that exchanges operations takes another replica's. */
const APPLY = /^(apply|integrate|receive|handle)(Remote\w*|Op|Operation)?$|^remoteOp/;
const CREATE = /^(create|make|new|empty|init|zero)/;
const WRITE =
  /^(local[A-Z]|inc|dec|add|set|put|remove|del|insert|update|write|assign|enable|disable|push|append|edit|tick)/;
const READ =
  /^(get)?(values?|view|read|total|count|elements|items|entries|to(Array|Object)|text|list|query|all)|Value$/i;
const EXPORT_STATE = /^(get|export)?state$|^(toJSON|serialize|snapshot|export)$/i;
const REPLICA_ID = /replica|node|actor|site|peer|client|device|writer|author|region|origin/i;

/** A function, a method or a property of a CRDT. */
interface Member {
  name: string;
  node: SyntaxNode;
}

/** One CRDT: a class, an object of functions, or the functions of a module. */
interface Crdt {
  /** The export that has the members. Undefined if the module exports them directly. */
  owner: Export | undefined;
  members: Member[];
  /** Takes another replica's state or, if its name matches `APPLY`, one of its operations. */
  merge: Member;
}

export function findCrdts(owner: Package): Suggestion[] {
  const sources = owner.sources.filter(({ name, isTest }) => !isTest && JAVASCRIPT.test(name));
  const drafts = sources
    .filter(
      ({ name, text }) =>
        /merge|join|apply|integrate|receive|remoteOp/i.test(text) &&
        [CRDT_TYPE, CRDT_WORD].some((word) => word.test(`${name} ${text}`)),
    )
    .flatMap((file) => {
      const program = parseSource(file.text, file.path);
      return program ? listCrdts(program).map((crdt) => ({ file, program, crdt })) : [];
    })
    .sort((a, b) => countKnownParts(b.crdt) - countKnownParts(a.crdt))
    .map(({ file, program, crdt }) => suggestTest(owner, file, program, crdt));
  if (drafts.length > 0) return drafts;
  return sources
    .filter(({ name }) => CRDT_TYPE.test(basename(name)) || /^crdts?\./i.test(basename(name)))
    .filter(({ text }) => !CRDT_LIBRARY.test(text) && /\b(class|function)\b|=>/.test(text))
    .map((file) => ({
      title: "A hand-written CRDT",
      file,
      owner,
      command: formatRerunCommand("converge", { crdt: "./my-replicas.ts" }),
      notes: [
        "It exports no merge function. First define in my-replicas.ts how its replicas sync: see docs/guides/replicas.md.",
      ],
    }));
}

const countKnownParts = ({ members }: Crdt): number =>
  [WRITE, READ].filter((pattern) => members.some(({ name }) => pattern.test(name))).length;

function listCrdts(program: SyntaxNode): Crdt[] {
  const exports = listExports(program);
  const isMerge = ({ name, node }: Member): boolean => MERGE.test(name) && isFunction(node) && node.params.length > 0;
  const owned = exports.flatMap((owner) => {
    const members = listMembers(owner.value).map(([name = "", node]) => ({ name, node }));
    const isApply = ({ name, node }: Member) => APPLY.test(name) && isFunction(node) && node.params.length > 0;
    const hasWrites = isClass(owner.value) && members.some(({ name }) => WRITE.test(name));
    const merge = members.find(isMerge) ?? (hasWrites ? members.find(isApply) : undefined);
    return merge ? { owner, members, merge } : [];
  });
  const functions = exports
    .filter(({ value, isDefault }) => isFunction(value) && !isDefault)
    .map(({ name = "", value }) => ({ name, node: value }));
  const merges = functions.filter(isMerge);
  // In a module of several types, `mergeCounter` belongs with `createCounter`.
  const listCompanions = ({ name }: Member): Member[] =>
    merges.length === 1 ? functions : functions.filter((other) => other.name.includes(name.replace(MERGE, "")));
  return [...owned, ...merges.map((merge) => ({ owner: undefined, members: listCompanions(merge), merge }))];
}

function suggestTest(owner: Package, file: SourceFile, program: SyntaxNode, crdt: Crdt): Suggestion {
  const name = crdt.owner?.name ?? basename(file.name).replace(JAVASCRIPT, "");
  const path = `${name}.replicas.mjs`;
  const definition = draftDefinition(crdt, `./${file.name}`);
  const notes = [`First save this as ${path}, and check its calls:`, definition.replaceAll(/^/gm, "  ")];
  if (APPLY.test(crdt.merge.name)) notes.push("The draft assumes that each action returns its operation.");
  if (readsBareWallClock(program) || definition.includes("Date.now()"))
    notes.push(
      "It uses the wall clock. If that decides which write wins, a replica with a slow clock loses later writes. Use a hybrid logical clock: max(Date.now(), the highest stamp seen + 1), with the replica's id to break ties.",
    );
  const command = formatRerunCommand("converge", { crdt: `./${path}` });
  return { title: `A hand-written CRDT, ${crdt.owner?.name ?? crdt.merge.name}`, file, owner, command, notes };
}

/** Whether a module reads the time, and never takes a maximum, as a hybrid logical clock would. */
function readsBareWallClock(program: SyntaxNode): boolean {
  const callees = walk(program).flatMap(([{ callee }]) => callee ?? []);
  const readsClock = callees.some((callee) => nameOf(callee.object ?? callee) === "Date");
  return readsClock && !callees.some((callee) => nameOf(callee) === "max");
}

function draftDefinition({ owner, members, merge }: Crdt, specifier: string): string {
  const hasClass = owner !== undefined && isClass(owner.value);
  const ownerName = owner?.name ?? "crdt";
  const isMethod = ({ node }: Member): boolean => hasClass && !node.static;
  const find = (pattern: RegExp): Member | undefined =>
    members.find(({ name, node }) => pattern.test(name) && node.kind !== "set" && !needsArguments(node));
  const needsArguments = (node: SyntaxNode): boolean => listRequired(node).length > (hasClass ? 0 : 1);
  /** A use of a member on the replica's data. A function gets that data as its first argument. */
  const use = (member: Member, ...given: string[]): string => {
    if (!isMethod(member)) return `${ownerName}.${member.name}(${["app.data", ...given].join(", ")})`;
    const isCalled = isFunction(member.node) && member.node.kind !== "get";
    return `app.data.${member.name}${isCalled ? `(${given.join(", ")})` : ""}`;
  };
  const sendsOperations = APPLY.test(merge.name);
  const change = (member: Member, ...given: string[]): string =>
    returnsNewData(member.node, isMethod(member)) ? `(app.data = ${use(member, ...given)})` : use(member, ...given);
  const actions = members
    .filter(({ name, node }) => WRITE.test(name) && isFunction(node) && !/^[gs]et$/.test(node.kind))
    .map((member) => {
      const given = listRequired(member.node).slice(isMethod(member) ? 0 : 1);
      const guessed = given.map((one) => guessArgument(one, member.name));
      const call = sendsOperations ? `app.send(${use(member, ...guessed)})` : change(member, ...guessed);
      return `    ${member.name}: (app, pick) => ${call},`;
    });
  const maker = members.find(({ name, node }) =>
    hasClass ? name === "constructor" : CREATE.test(name) && isFunction(node),
  );
  const makerArguments = listRequired(maker?.node).map(guessInitialArgument).join(", ");
  const create = hasClass
    ? `new ${ownerName}(${makerArguments})`
    : maker
      ? `${ownerName}.${maker.name}(${makerArguments})`
      : "{}";
  const exporter = hasClass && !takesInstance(merge.node, ownerName) ? find(EXPORT_STATE) : undefined;
  const reader = find(READ) ?? find(/^get$/);
  const context = sendsOperations ? "id, send" : "id";
  const exchange = sendsOperations
    ? [
        `  receive: (app, operation) => ${use(merge, "operation")},`,
        '  network: { order: "causal", survivesDuplicates: false }, // Keep only what your transport guarantees.',
      ]
    : [
        `  state: (app) => ${exporter ? use(exporter) : "app.data"},`,
        `  merge: (app, theirs) => ${change(merge, "theirs")},`,
      ];
  const imported = owner === undefined ? `* as ${ownerName}` : owner.isDefault ? ownerName : `{ ${ownerName} }`;
  return [
    'import { defineReplicas } from "holdfast";',
    `import ${imported} from ${JSON.stringify(specifier)};`,
    "export default defineReplicas({",
    `  create: ({ ${context} }) => ({ ${context}, data: ${create} }),`,
    "  actions: {",
    ...(actions.length > 0 ? actions : ["    // Add each way to change app.data: edit: (app, pick) => ..."]),
    "  },",
    ...exchange,
    reader
      ? `  view: (app) => ${use(reader)},`
      : "  view: (app) => app.data, // Return only what a user sees, without the replica's id or clock.",
    "});",
  ].join("\n");
}

const listRequired = (node: SyntaxNode | undefined): SyntaxNode[] =>
  (node?.params ?? [])
    .map((parameter: SyntaxNode) => parameter.parameter ?? parameter)
    .filter(({ type, optional }: SyntaxNode) => type !== "AssignmentPattern" && type !== "RestElement" && !optional);

const typeOf = (parameter: SyntaxNode): SyntaxNode | undefined => parameter.typeAnnotation?.typeAnnotation;

/** Whether a merge method takes another instance of its class, and not exported state. */
function takesInstance({ params: [parameter] }: SyntaxNode, className: string): boolean {
  const type = typeOf(parameter);
  return type ? nameOf(type.typeName) === className : !/state|data|json|snapshot/i.test(nameOf(parameter) ?? "");
}

/** Whether a function returns the changed data, instead of changing it in place. A method does that with `new`. */
function returnsNewData(node: SyntaxNode, isMethod: boolean): boolean {
  const results: SyntaxNode[] =
    node.body.type === "BlockStatement"
      ? walk(node.body).flatMap(([{ type, argument }, ancestors]) =>
          type === "ReturnStatement" && argument && !ancestors.some(isFunction) ? argument : [],
        )
      : [node.body];
  return results.some(({ type }) => (isMethod ? type === "NewExpression" : !/^(Boolean|Assignment|Unary)/.test(type)));
}

function guessArgument(parameter: SyntaxNode, action: string): string {
  const name = nameOf(parameter) ?? "";
  if (REPLICA_ID.test(name) || (name === "id" && /^(inc|dec|tick)/.test(action))) return "app.id";
  if (/time|stamp|^(ts|now|at)$/i.test(name)) return "Date.now()";
  if (/index|^pos/i.test(name)) return "0";
  if (/^(inc|dec)/.test(action) || typeOf(parameter)?.type === "TSNumberKeyword") return "pick.int(1, 9)";
  // Additions and removals must name the same few elements, or they would never conflict.
  return /key|field|^id$/i.test(name) || /^(add|remove|del)/.test(action) ? 'pick(["a", "b"])' : "pick.fresh()";
}

function guessInitialArgument(parameter: SyntaxNode): string {
  const name = nameOf(parameter) ?? "";
  return REPLICA_ID.test(name) || /id$|^name$/i.test(name) ? "id" : `undefined /* ${name} */`;
}
