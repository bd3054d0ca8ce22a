import { expect, it } from "vitest";
import type { Result } from "../../../harness/results/result-schema.ts";
import { appHeadline } from "../../../reports/documents/app.ts";
import { withNoBreakSpaces } from "../../../reports/format.ts";
import { verdictWordingOf } from "../../../reports/summary/verdict.ts";
import { exampleResults } from "../../fixtures/results/all.ts";
import { appResult } from "../../fixtures/results/app-result.ts";

const spoken = (name: string) => verdictWordingOf(exampleResults[name]?.() as Result);

it.each(Object.keys(exampleResults))(
  "the verdict line of the example result %s does not repeat its status or its reason in the headline",
  (name) => {
    const { word, headline, reason } = spoken(name);
    expect(headline.toLowerCase().startsWith(`${word ?? "-"}:`)).toBe(false);
    expect(reason === undefined || !headline.includes(reason)).toBe(true);
  },
);

it("a report's verdict line adds the reason for the verdict if the headline does not give it", () => {
  expect(spoken("lock-failed").reason).toBe("1 defect. 1 of 2 locks failed.");
  expect(spoken("lock-unknown").reason).toBeDefined();
  expect(spoken("compare-stored").reason).toBeDefined();
});

it("a matrix in which a lock failed a scenario is reported as finished, not passed", () => {
  expect(spoken("matrix").word).toBe("finished");
});

it("report text joins a number to its unit or noun with a no-break space", () => {
  expect(withNoBreakSpaces("39.3% of 6 windows (15 → 0), 794 (−21.3%)")).toBe(
    "39.3% of 6\u00a0windows (15\u00a0→\u00a00), 794 (−21.3%)",
  );
  expect(withNoBreakSpaces("worker 12 did job 3 again")).toBe("worker\u00a012 did job\u00a03 again");
});

it("an open assumption asks for the user's answer, and is not listed as an untested check", () => {
  const headlineOf = (...names: string[]) => {
    const properties = names.map((name) => ({ name, state: "not tested", message: "Why." }));
    return appHeadline({ ...appResult(), status: "unknown", properties });
  };
  expect(headlineOf("assumptions")).toBe("The verdict depends on a fact that only you can confirm.");
  expect(headlineOf("recovery", "assumptions")).toBe("Not tested: recovery.");
  expect(headlineOf("idempotent", "what the sandbox refused", "recovery")).toBe(
    "Not tested: idempotent and recovery. The sandbox blocked an operation.",
  );
});
