// Explains why a run of the user's tests produced no usable request.

import { stripVTControlCharacters } from "node:util";
import { redactAndTruncate } from "../../core/secrets.ts";
import { formatCountWithNoun } from "../../core/words.ts";
import { MAIN_DATABASE } from "../../postgres/address.ts";
import { isSqlWrite } from "../../postgres/sql-text.ts";
import { type Framework, TEST_SETUP_SNIPPETS } from "./frameworks.ts";
import type { ForwardingLog } from "./own-process.ts";

/** Tracks the SQL that the user's tests send directly to PostgreSQL. */
export class TestSqlTracker {
  rollbacks = 0;
  readonly madeDatabases = new Set<string>();

  /** Returns a listener for the SQL statements of one connection. */
  follow(): (sql: string) => void {
    let hasWritten = false;
    return (sql) => {
      // Count only rollbacks of writes, because many pools send ROLLBACK whenever a connection is returned.
      if (hasWritten && /^\s*ROLLBACK( TRANSACTION)?\s*;?\s*$/i.test(sql)) this.rollbacks += 1;
      hasWritten = !/^\s*(COMMIT|ROLLBACK(?! TO))/i.test(sql) && (hasWritten || isSqlWrite(sql));
      const made = /\bCREATE DATABASE +"?([\w-]+)/i.exec(sql)?.[1];
      if (made && made !== MAIN_DATABASE) this.madeDatabases.add(made);
    };
  }
}

export interface TestRunSummary {
  notes: ForwardingLog;
  statements: TestSqlTracker;
  /**
   * The names of the databases that the user's tests created, and to which Holdfast therefore connected the service.
   */
  followed: readonly string[];
  /** How many of the service's statements were cancelled because they were blocked by a test's open transaction. */
  deadlocks: number;
  /** The HTTP statuses that the tests' write requests received, meaning all except GET, HEAD and OPTIONS. */
  statuses: ReadonlySet<number>;
  requests: number;
  hasFailed: boolean;
  /** Whether the output of the tests has a word such as "timeout". */
  mentionsTimeout: boolean;
  /** The longest time for which a test waited while Holdfast restarted the service. */
  restartMs: number;
}

const ROLLBACK_ADVICE =
  "The tests roll their transactions back, as those of Django and Rails do. Another process cannot see those rows, so such tests cannot drive the service. " +
  "Use tests that commit their data, or write a scenario.";

const formatNames = (names: Iterable<string>): string => redactAndTruncate([...names].join(", "), 200);

export function explainNoUsableRequests({
  notes,
  statements,
  followed,
  statuses,
  requests,
  hasFailed,
}: TestRunSummary): string {
  const { rollbacks, madeDatabases } = statements;
  const reasons = requests === 0 ? explainNoRequests(notes) : [];
  if (statuses.size === 1 && statuses.has(404))
    reasons.push(
      "Every write request got 404, and Holdfast found no path prefix that works. Check that the started service has the routes that the tests call.",
    );
  if (rollbacks > 0) reasons.push(ROLLBACK_ADVICE);
  if (madeDatabases.size > 0 && followed.length === 0 && requests > 0)
    reasons.push(
      `The tests created the database ${formatNames(madeDatabases)}, but the service kept its own database. Holdfast switches the service only to a database that has at least half of the service's tables.`,
    );
  if (reasons.length > 0) return reasons.join(" ");
  if (requests > 0) return "Choose tests that change data.";
  const unknown =
    "no supported test client called the application. Make the tests send HTTP requests to the address in BASE_URL.";
  return hasFailed
    ? `The tests' output may say why. If they also fail without Holdfast, fix that first. Otherwise, ${unknown}`
    : `They passed, but ${unknown}`;
}

export const suggestManualForwarding = (framework: Framework): string =>
  `If the tests call ${framework} in their own process, Holdfast's hook into it did not take effect. This line of test setup does the same:\n  ${TEST_SETUP_SNIPPETS[framework]}\n`;

function explainNoRequests({ refused, mock }: ForwardingLog): string[] {
  return [
    ...(refused.length > 0
      ? [
          `The tests could not connect to ${formatNames(refused)}. If they read the service's address from a variable, add --env 'NAME={baseUrl}'.`,
        ]
      : []),
    ...(mock.length > 0
      ? [
          `The server in ${formatNames(mock)} was assumed to be a mock. If it is the application, create it outside the test files, or send requests to BASE_URL.`,
        ]
      : []),
  ];
}

export const guessWhyTestsFail = ({ statements }: TestRunSummary): string =>
  statements.rollbacks > 0
    ? "One cause may be that the tests roll their data back, because the service cannot see rows that are not committed."
    : "Mocks in the test process may be one cause, because they do not affect the started service.";

/**
 * Describes what Holdfast assumed while it recorded the user's tests, such as which servers are mocks. A wrong
 * assumption can change the verdict.
 */
export const describeAssumptions = ({ notes: { forwarded, mock }, followed, deadlocks }: TestRunSummary): string[] => [
  ...(deadlocks > 0
    ? [
        `Holdfast cancelled ${formatCountWithNoun(deadlocks, "statement")} of the service that seemed to be blocked by a test's open transaction.`,
      ]
    : []),
  ...(followed.length > 0 ? [`The service was switched to the tests' own database (${formatNames(followed)}).`] : []),
  ...(forwarded.length > 0
    ? [`The tests' in-process requests were forwarded to the service (${formatNames(forwarded)}).`]
    : []),
  ...(mock.length > 0
    ? [`A server in the tests was assumed to be a mock, so its requests were not forwarded (${formatNames(mock)}).`]
    : []),
];

/**
 * Matches the failure count in the summary of Jest, Vitest, pytest, Mocha and `node --test`. Use the last match,
 * because an earlier one may count files.
 */
const FAILED_COUNT_PATTERN = /\b(\d+) fail(?:ed|ing)\b|^(?:#|ℹ) fail (\d+)$/;

/** Reads the number of failed tests from a test runner's summary line. Returns undefined for other lines. */
export function parseFailedTestCount(line: string): string | undefined {
  const [, before, after] = FAILED_COUNT_PATTERN.exec(stripVTControlCharacters(line)) ?? [];
  return (before ?? after) && formatCountWithNoun(Number(before ?? after), "test");
}
