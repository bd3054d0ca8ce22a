// The statements that set or show a timeout. The server gets each timeout as `holdfast.NAME`, which has no effect there.
import type { VariableSetStmt } from "libpg-query";
import { type Edit, parseSql, scanSql, type Token } from "../../postgres/parser.ts";
import { formatTimeout, isTimeoutName, parseTimeoutMs, readSetValue } from "./timeouts.ts";

const BEFORE_A_SETTING = /^(set|reset|show|local|session)$/;
const BEFORE_A_STATEMENT = /^(;|begin|then|else|loop|)$/;

/** Each SET and RESET in a statement, also as a clause of ALTER ROLE or CREATE FUNCTION. The SET of an UPDATE is none. */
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
      // A wrong value keeps its name, so that the server gives its error.
      if (ms === undefined) return [];
      const last = tokens[at + 2]?.word === "+" ? tokens[at + 3] : tokens[at + 2];
      return [{ first, last, text: `holdfast.${name} = '${formatTimeout(ms)}'` }];
    });
  });
}

/** A SHOW would name its column after the renamed setting. */
const showTimeout = (name: string): string => `select current_setting('${name}') as ${name}`;

/** The timeout that a statement of a function's body sets or shows. PL/pgSQL is no SQL, so only its tokens are known. */
export function findTimeoutInBody(tokens: readonly Token[]): string | undefined {
  const wordAt = (index: number) => tokens[index]?.word ?? "";
  return tokens.find(({ word }, at) => {
    const verb = /^(local|session)$/.test(wordAt(at - 1)) ? at - 2 : at - 1;
    return isTimeoutName(word) && BEFORE_A_SETTING.test(wordAt(verb)) && BEFORE_A_STATEMENT.test(wordAt(verb - 1));
  })?.word;
}
