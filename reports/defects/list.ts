import { quote } from "shell-quote";
import { capitalizeFirstWord, GRANT_WITHOUT_KEY } from "../../harness/results/causes.ts";
import type { CompareResult } from "../../harness/results/compare-schema.ts";
import { matchesKnownFinding } from "../../harness/results/known.ts";
import type { Result } from "../../harness/results/result-schema.ts";
import { type IdentifiedFinding, readFindingsAndCoverage } from "../../harness/results/tested.ts";
import { describeFindingKey } from "../../harness/verdict/finding-key.ts";
import { listAppDefects } from "./app.ts";
import { listConvergeDefects } from "./converge.ts";
import type { Defect } from "./defect.ts";
import { describeFindings } from "./history.ts";
import { listLockDefects } from "./lock.ts";
import { noteUnreachableGuarantee } from "./log-line.ts";
import { listSimulationDefects } from "./simulation.ts";

/**
 * The defects that fail a run. Their numbers depend only on the stored result, so `harness accept` finds them again.
 */
export const listDefects = (result: Result): Defect[] => sortOutDefects(result).failing;

/** The defects that a comparison found only in its head run. Older comparisons store only their findings. */
export const listComparedDefects = ({ defects, findings }: CompareResult): Defect[] =>
  (defects ?? describeFindings(findings)).map((defect, index) => ({ ...defect, findings: [], number: index + 1 }));

/** Splits a run's defects into those that fail it, and those that are accepted or tolerated. */
export function sortOutDefects(result: Result): { failing: Defect[]; others: Defect[] } {
  const { found = [], subjects = [] } = readFindingsAndCoverage(result) ?? {};
  const isNew = (one: IdentifiedFinding): boolean => !matchesKnownFinding(result.known ?? [], one);
  const described = describeDefects(result, found).map((defect) => noteUnreachableGuarantee(defect, result));
  const all = [...described, ...(result.kind === "simulation" ? [] : describeUnexplained(found, described))].map(
    (defect) => (subjects.length > 1 ? defect : { ...defect, subject: undefined }),
  );
  function fails({ isTolerated, findings }: Defect): boolean {
    if (isTolerated || result.status === "passed") return false;
    // A simulation stores no counterexample of a known finding, except in a regression test, which must fail.
    return result.kind === "simulation" || findings.some(isNew) || !result.known?.length || found.length === 0;
  }
  const needsFault = ({ findings }: Defect): number =>
    Number(!findings.some((one) => isNew(one) && one.faults?.length === 0));
  // The searches put the mildest trigger first, but that case may be an accepted one.
  const inOrder = result.known?.length ? all.toSorted((a, b) => needsFault(a) - needsFault(b)) : all;
  const failing = inOrder.filter(fails).map((defect, index) => ({
    ...explainNovelty(defect, defect.findings.filter(isNew), result),
    number: index + 1,
    replay: defect.replay ?? formatPlanReplayCommand(result),
    accept: defect.findings.length > 0 ? formatAcceptCommand(result, defect, index + 1) : undefined,
  }));
  return { failing, others: all.filter((defect) => !fails(defect)) };
}

function describeDefects(result: Result, found: readonly IdentifiedFinding[]): Defect[] {
  switch (result.kind) {
    case "lock":
    case "explore":
      return listLockDefects(result, found);
    case "app":
      return listAppDefects(result);
    case "simulation":
      return listSimulationDefects(result);
    case "converge":
      return listConvergeDefects(result);
    default:
      return [];
  }
}

/** Makes a defect without steps for each violated property that no other defect accounts for. */
function describeUnexplained(found: readonly IdentifiedFinding[], defects: readonly Defect[]): Defect[] {
  const explained = defects.flatMap(({ findings }) => findings);
  const rest = found.filter((one) => !matchesKnownFinding(explained, one));
  return [...Map.groupBy(rest, ({ subject, property, cause = property }) => `${subject}\n${cause}`).values()].map(
    (findings) => {
      const { subject, property, message } = findings[0]!;
      return {
        title: `"${property}" is violated`,
        subject,
        steps: [],
        notes: [capitalizeFirstWord(message)],
        findings,
      };
    },
  );
}

const RESUME_LOCKING =
  "Make the lock use Redis again after a failure. Look for a flag that an error handler sets, or a client that stops reconnecting.";

/**
 * Says what is new about a lock's defect that is accepted under other faults. A result keeps only one example of each
 * cause.
 */
function explainNovelty(defect: Defect, news: readonly IdentifiedFinding[], { known = [] }: Result): Defect {
  const [first] = news.toSorted((a, b) => (a.faults?.length ?? 0) - (b.faults?.length ?? 0));
  if (!first?.cause || !known.some(({ cause }) => defect.findings.some((one) => one.cause === cause))) return defect;
  const novelty = `New, in addition to the known findings: ${describeFindingKey({ ...first, kind: undefined })}.`;
  const caveat = `${capitalizeFirstWord(first.message)} The steps may show the accepted case.`;
  return {
    ...defect,
    notes: [...defect.notes, first.faults?.length ? `${novelty} ${caveat}` : novelty],
    fix: first.faults?.includes("redis-recovered") ? RESUME_LOCKING : defect.fix,
  };
}

function formatAcceptCommand(result: Result, { findings }: Defect, number: number): string | undefined {
  if (result.argv[0] === "replay") return undefined;
  // Many locks deliberately run the job while Redis is unavailable.
  const failsOpen = findings.every(
    ({ cause, faults }) => cause === GRANT_WITHOUT_KEY && faults?.includes("redis-unavailable"),
  );
  return `npx harness accept ${quoteRunFolder(result)} --defect ${number}${failsOpen ? " --reason 'Fails open'" : ""}`;
}

/** A lock's defect that no search has shrunk is replayed with the whole plan: the same jobs under the same faults. */
function formatPlanReplayCommand(result: Result): string | undefined {
  if (result.kind !== "lock" || result.sweep || result.argv[0] !== "lock") return undefined;
  return `npx harness replay ${quoteRunFolder(result)}${result.simulated ? " --virtual" : ""}`;
}

function quoteRunFolder({ id, argv }: Result): string {
  const out = argv.flatMap((word, at) => (argv[at - 1] === "--out" ? word : (/^--out=(.*)/.exec(word)?.[1] ?? [])))[0];
  const run = out === undefined ? id : `${out.replace(/\/$/, "")}/${id}`;
  return quote([run]);
}
