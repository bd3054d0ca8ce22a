// Adds to the evidence of a timed trial the lines of the user's code that sent its requests.
import type { Evidence } from "../../contracts/check.ts";
import { normalizeUrlPath } from "../../core/secrets.ts";
import type { AppResult } from "../../results/app-schema.ts";
import type { SourceExcerpt } from "../../results/common-schema.ts";
import { LOOPBACK } from "../../service/host/ports.ts";
import type { AppPlan } from "../../service/plan.ts";
import { MAIL_COMMAND } from "../../traffic/link.ts";
import { normalizeRedisCommand } from "../../traffic/timeline.ts";

/** Names an event's request as the hook in the worker does. Undefined for an event that is no request. */
function readKind({ op, detail = {} }: Evidence, { effects }: AppPlan): string | undefined {
  if (op === "trace") return normalizeRedisCommand([detail.command, detail.args].flat().map(String));
  if (op !== "effect") return undefined;
  const [method, target = ""] = String(detail.text).split(" ");
  if (effects?.in === "requests") return `${method} ${LOOPBACK}${normalizeUrlPath(target.split("?", 1)[0]!)}`;
  if (effects?.in === "calls") return method === "mail" ? MAIL_COMMAND : `${method} ${target.replace(/:\d+\//, "/")}`;
  return undefined;
}

/** @param lines the line that sends each kind of request */
export function locateEvidence(
  events: readonly Evidence[],
  lines: Readonly<Record<string, SourceExcerpt>>,
  plan: AppPlan,
): Pick<AppResult["findings"][number], "evidence" | "sources"> {
  const sources = events.map((event) =>
    event.worker > 0 || event.op === "effect" ? lines[readKind(event, plan) ?? ""] : undefined,
  );
  const used = [...new Set(sources.flatMap((source) => source ?? []))];
  return {
    evidence: events.map((event, at) =>
      sources[at] ? { ...event, detail: { ...event.detail, place: sources[at].place } } : { ...event },
    ),
    sources: used.length > 0 ? used : undefined,
  };
}
