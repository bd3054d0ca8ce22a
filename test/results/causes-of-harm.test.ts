import { expect, test } from "vitest";
import { groupByCause } from "../../harness/results/causes.ts";

function finding(tag, fix, causedBy) {
  const [check, kind] = tag.split(": ");
  const diagnosis = { cause: "", certainty: "proven", fix };
  return { check, class: kind, arm: "lock", count: 1, kind: "violation", evidence: [], causedBy, diagnosis };
}

test("two lock defects each keep their own suggested fix, whichever of them caused the duplicate job", () => {
  const findings = [
    finding("exclusion: broken promise", "the renewal", "ownership: replaced"),
    finding("ownership: replaced", "the renewal"),
    finding("ownership: deleted", "the release"),
    finding("duplicates: concurrent", "the release", "exclusion: broken promise"),
  ];
  expect(groupByCause(findings, () => undefined).map(({ fix }) => fix)).toEqual(["the renewal", "the release"]);
});
