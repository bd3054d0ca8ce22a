import { appFindingTexts } from "../harness/app/finding-texts.ts";
import type { FindingClass } from "../harness/contracts/check.ts";
import { ORACLES } from "../harness/converge/oracles/registry.ts";
import { checkRegistry, classOf } from "../harness/lock/checks/registry.ts";
import { type Cause, capital, groupByCause, type ShownFinding, sentence } from "../harness/results/causes.ts";

/** Groups the findings of any kind of result by their cause. */
export function causesOf(findings: readonly ShownFinding[]): Cause[] {
  return groupByCause(findings, (finding) => {
    const oracle = textOfOracle(finding.check);
    return textOfFinding(finding) ?? (oracle && { ...oracle, title: capital(oracle.title), why: finding.message });
  });
}

/** What a finding means, why it happens and what helps. Undefined if only an older version has this kind of finding. */
export function textOfFinding(finding: { check: string; class: string }): FindingClass | undefined {
  return classOf(finding) ?? appFindingTexts[finding.class];
}

/** Explains the name of a check in a report: its rule, and the title of the finding. */
export function meaningOf(finding: { check: string; class: string }): string | undefined {
  const rule = checkRegistry.find(({ name }) => name === finding.check)?.summary;
  const oracle = ORACLES.find(({ name }) => name === finding.check)?.summary;
  const said = [rule, textOfFinding(finding)?.title, oracle].flatMap((text) =>
    text === undefined ? [] : [sentence(text)],
  );
  return said.length === 0 ? undefined : said.join(" ");
}

/** The title and the fix of an oracle. The title follows the name of the data type. Undefined for a user's oracle. */
export function textOfOracle(oracle: string): { title: string; fix: string } | undefined {
  const known = ORACLES.find(({ name }) => name === oracle);
  return known && { title: known.title, fix: known.fix };
}
