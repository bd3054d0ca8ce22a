// Rewrites the statements that set or show a timeout. Each timeout is renamed to the inert setting `holdfast.NAME`, so
// that the server does not enforce it in real time.
import type { VariableSetStmt } from "libpg-query";
import { type Edit, parseSql, scanSql, type Token } from "../../postgres/parser.ts";
import { formatTimeout, isTimeoutName, parseTimeoutMs, readSetValue } from "./timeouts.ts";

const BEFORE_A_SETTING = /^(set|reset|show|local|session)$/;
const BEFORE_A_STATEMENT = /^(;|begin|then|else|loop|)$/;

/**
 * Collects every SET and RESET of a setting in a parse tree, including clauses of ALTER ROLE and CREATE FUNCTION, but
 * not UPDATE ... SET.
 */
function listSets(node: unknown): VariableSetStmt[] {
  if (typeof node !== "object" || node === null) return [];
  return Object.entries(node).flatMap(([key, inner]) =>
    key === "VariableSetStmt" || key === "setstmt" ? [inner as VariableSetStmt] : listSets(inner),
  );
}

export function renameTimeouts(sql: string): Edit[] {
  if (!/_timeout/i.test(sql)) return [];
  const tokens = scanSql(sql);
  const findName = (name: string, from: number) =>
    tokens.findIndex(
      ({ word, start }, at) =>
        start >= from && word.toLowerCase() === name && BEFORE_A_SETTING.test(tokens[at - 1]?.word ?? ""),
    );
  return parseSql(sql).flatMap(({ node, start }): Edit[] => {
    if ("VariableShowStmt" in node) {
      const name = node.VariableShowStmt.name!.toLowerCase();
      const at = isTimeoutName(name) ? findName(name, start) : -1;
      return at < 0 ? [] : [{ first: tokens[at - 1]!, last: tokens[at], text: showTimeout(name) }];
    }
    return listSets(node).flatMap((set): Edit[] => {
      const name = set.name?.toLowerCase() ?? "";
      const at = isTimeoutName(name) ? findName(name, start) : -1;
      if (at < 0) return [];
      const first = tokens[at]!;
      if (set.kind !== "VAR_SET_VALUE") return [{ first, text: `holdfast.${name}` }];
      const ms = parseTimeoutMs(readSetValue(set));
      // Do not rewrite a SET with an invalid value, so that the server reports its usual error.
      if (ms === undefined) return [];
      const last = tokens[at + 2]?.word === "+" ? tokens[at + 3] : tokens[at + 2];
      return [{ first, last, text: `holdfast.${name} = '${formatTimeout(ms)}'` }];
    });
  });
}

/** The replacement for SHOW of a timeout. `SHOW holdfast.NAME` would return the wrong column name. */
const showTimeout = (name: string): string => `select current_setting('${name}') as ${name}`;

/**
 * Returns the name of a timeout that a function body sets or shows. The SQL parser cannot parse PL/pgSQL, so this
 * matches tokens.
 */
export function findTimeoutInBody(tokens: readonly Token[]): string | undefined {
  const wordAt = (index: number) => tokens[index]?.word ?? "";
  return tokens.find(({ word }, at) => {
    const verb = /^(local|session)$/.test(wordAt(at - 1)) ? at - 2 : at - 1;
    return isTimeoutName(word) && BEFORE_A_SETTING.test(wordAt(verb)) && BEFORE_A_STATEMENT.test(wordAt(verb - 1));
  })?.word;
}
