import { existsSync, readFileSync, realpathSync } from "node:fs";
import { type Document, isSeq, parseDocument } from "yaml";
import { z } from "zod";
import { describeSchemaIssues, messageOf, UsageError } from "../../core/errors.ts";
import { redactSecretsIn } from "../../core/secrets.ts";
import { readTextFile, refuseLargeFile } from "../../core/text-file.ts";
import { type AcceptedFinding, describeAffectedJobCount } from "../../results/known.ts";
import { renameSearchFaults } from "../../results/migrate/fault-names.ts";
import { writeAtomically } from "../../results/store.ts";
import {
  COMMANDS_WITH_KNOWN_FINDINGS,
  type CommandWithKnownFindings,
  type IdentifiedFinding,
  isGuaranteeKind,
} from "../../results/tested.ts";

const SCHEMA = "harness.known/1";
/** Room for about 5,000 entries. Every run parses the file, which takes seconds for each megabyte. */
const MAX_FILE_BYTES = 2_000_000;
const NO_FAULT = "none";

const entrySchema = z.strictObject({
  command: z.enum(COMMANDS_WITH_KNOWN_FINDINGS),
  subject: z.string().min(1).describe("The command of the program, or the name of the simulation, lock or data type"),
  property: z.string().min(1),
  kind: z.string().min(1).optional().describe("The kind of violation to accept. If omitted, all kinds are accepted"),
  cause: z
    .string()
    .min(1)
    .optional()
    .describe("For a lock: a finding type. Every violation that follows from it is accepted, whatever its property"),
  involves: z
    .array(z.string().min(1))
    .optional()
    .describe("For replicas: the actions, or the type of field, that the violation must involve"),
  stage: z
    .enum(["upload", "download"])
    .optional()
    .describe("For replicas: whether the value gets stuck before or after it has left its device"),
  faults: z
    .array(
      z
        .string()
        .regex(/^[^+\s][^+]*(\+\s*[^+\s][^+]*)*$/, "expected a fault name, or several joined with +, as in a + b"),
    )
    .min(1)
    .optional()
    .describe(
      `The faults under which the violation is accepted. "a + b" means both together. "${NO_FAULT}", or omitting the field, accepts it with or without any fault`,
    ),
  size: z
    .string()
    .regex(/^\d+ of \d+$/, "expected two numbers, as in 2 of 300")
    .optional()
    .describe(
      "How many of a lock's jobs were duplicated or lost. A significant rise fails the run. If omitted, any number is accepted",
    ),
  example: z.string().optional().describe("The message that the run reported, for information only"),
  reason: z.string().optional().describe("Why the finding is accepted. Shown in reports"),
});

export const knownFindingsFileSchema = z.strictObject({
  $schema: z.string().optional(),
  schema: z.literal(SCHEMA),
  // YAML parses `findings:` without entries as an empty string.
  findings: z.union([z.literal(""), z.array(entrySchema)]).optional(),
});

const NEW_FILE = `# Violations that do not fail a run. Give each a reason, and commit this file.
schema: ${SCHEMA}
`;

/** Parses the known-findings file. Scalars stay strings, because a reason may be `no`, and a property `404`. */
function openFile(path: string): { document: Document; entries: AcceptedFinding[] } {
  const refused = (problem: string, next = "Correct it, or name another file with --known") =>
    new UsageError(`${path} cannot be read as known findings: ${problem}. ${next}.`, { code: "BAD_KNOWN" });
  refuseLargeFile(path, MAX_FILE_BYTES);
  let document: Document;
  let value: unknown;
  try {
    const text = existsSync(path) ? readTextFile(path) : "";
    const hasOnlyComments = text.split("\n").every((line) => /^\s*(#|$)/.test(line));
    document = parseDocument(hasOnlyComments ? `${text}\n${NEW_FILE}`.trimStart() : text, { schema: "failsafe" });
    if (document.errors[0]) throw document.errors[0];
    value = document.toJS();
  } catch (error) {
    throw refused(messageOf(error).replace(/:?\n.*/s, ""));
  }
  const { schema, findings } = Object(value);
  if (/^harness\.known\/\d+$/.test(schema) && schema !== SCHEMA)
    throw refused(`its schema is "${schema}", not "${SCHEMA}"`, "Use the version of Holdfast that wrote it");
  // Validate without the union type, so that Zod's error names the invalid entry.
  const exact = Array.isArray(findings)
    ? knownFindingsFileSchema.extend({ findings: z.array(entrySchema) })
    : knownFindingsFileSchema;
  const parsed = exact.safeParse(value);
  if (!parsed.success) throw refused(describeSchemaIssues(parsed.error));
  return { document, entries: (parsed.data.findings || []).flatMap(splitByFault).map(renameFaults) };
}

/**
 * The faults of a timed trial came from a fault plan, so their names are unchanged. Its finding has no kind, or that of
 * a delivery guarantee.
 */
function renameFaults(entry: AcceptedFinding): AcceptedFinding {
  const { command, kind } = entry;
  const isOfTrial = command === "app" && (kind === undefined || isGuaranteeKind(kind));
  return isOfTrial ? entry : renameSearchFaults(entry, command === "app --virtual");
}

function splitByFault({
  example: _,
  involves: causes,
  faults,
  reason,
  size: written,
  ...entry
}: z.infer<typeof entrySchema>): AcceptedFinding[] {
  const sets = faults?.map((text) => (text === NO_FAULT ? [] : text.split("+").map((name) => name.trim())));
  const [seen = 0, n] = written?.split(" of ").map(Number) ?? [];
  const size = n === undefined ? undefined : { seen, n };
  return (sets ?? [undefined]).map((names) => ({
    ...entry,
    causes,
    size,
    faults: names,
    reason: reason?.trim() || undefined,
  }));
}

/** Reads the known findings. A missing file counts as empty. @throws UsageError */
export const readKnownFindingsFile = (path: string): AcceptedFinding[] => openFile(path).entries;

const EXAMPLE_LENGTH = 200;

/** Appends to the known-findings file, preserving existing entries and comments. @throws UsageError, StorageError */
export function addToKnownFindingsFile(
  path: string,
  command: CommandWithKnownFindings,
  findings: readonly IdentifiedFinding[],
  reason: string,
): void {
  const { document } = openFile(path);
  const old = document.get("findings", true);
  const list = isSeq(old) ? old : document.createNode([]);
  if (list.items.length === 0) list.flow = false;
  const alike = Map.groupBy(redactSecretsIn(findings), ({ subject, property, kind, cause, causes, stage }) =>
    JSON.stringify([subject, property, kind, cause, causes, stage]),
  );
  for (const same of alike.values()) {
    const { subject, property, kind, cause, causes, stage, message } = same[0]!;
    const example = message.split("\n")[0]!.slice(0, EXAMPLE_LENGTH);
    const texts = same.flatMap((one) => (one.faults ? one.faults.join(" + ") || NO_FAULT : []));
    const faults = texts.length > 0 ? texts : undefined;
    const node = document.createNode({
      command,
      subject,
      property,
      kind,
      cause,
      involves: causes?.length ? causes : undefined,
      stage,
      faults,
      size: describeAffectedJobCount(same[0]!),
      example,
      reason,
    });
    node.spaceBefore = list.items.length > 0;
    list.items.push(node);
  }
  document.set("findings", list);
  const text = document.toString({ lineWidth: 0, flowCollectionPadding: false });
  const hasCrLf = existsSync(path) && readFileSync(path).includes("\r");
  writeAtomically(existsSync(path) ? realpathSync(path) : path, hasCrLf ? text.replaceAll("\n", "\r\n") : text);
}
