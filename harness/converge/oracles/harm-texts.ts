// Describes how a written value was lost or resurrected, and suggests a fix. test/converge/advice.test.ts verifies
// each fix on a sample program.
import type { HarmedValue } from "../../results/converge-schema.ts";

export function describeHarm(
  harm: HarmedValue,
  regionIds: readonly string[],
): { title: string; cause: string; fix?: string | undefined } {
  const { fate, isDuringSync, rival, stamp, isAmbiguous } = harm;
  const [value, writer, reader] = [`"${harm.value}"`, regionIds[harm.writer], regionIds[harm.reader]];
  const when = isDuringSync ? " made during a sync" : "";
  switch (fate) {
    case "unsent":
      return {
        title: `An edit${when} never left its device`,
        cause: `${writer} wrote ${value}${isDuringSync ? " while it was waiting for a reply" : ""}, and never sent it.`,
        fix: isDuringSync ? "If an edit is made during a sync, send it with the next sync." : undefined,
      };
    case "upload lost":
      return {
        title: "An edit was never delivered after its upload had failed",
        cause: `No upload of ${value} succeeds${isAmbiguous ? `, although ${writer} keeps trying` : `, and ${writer} does not send it again`}.`,
        fix: isAmbiguous ? undefined : "Retry an upload until the server has acknowledged it.",
      };
    case "conflict":
      return {
        title: "An edit was dropped after the server had reported a conflict",
        cause: `The server refuses the upload of ${value} as a conflict, and ${writer} does not send it again.`,
      };
    case "overwritten":
      return {
        title: "One device's upload replaced another's",
        cause: `${writer} uploaded ${value}, and another device then wrote to the same URL without it.`,
        fix: isAmbiguous
          ? undefined
          : "Make the upload conditional, for example with If-Match, and download and merge again if it is refused.",
      };
    case "tie":
      return {
        title: "Devices disagree on two writes with equal timestamps",
        cause: `${value} and "${rival}" both have ${stamp}.${isAmbiguous ? ` No message that reaches ${writer} contains "${rival}".` : ""}`,
        fix: isAmbiguous
          ? undefined
          : "Give each write of one device a later timestamp than its previous one, and break ties between devices by the writer's id.",
      };
    case "reverted":
      return {
        title: `An edit${when} was undone`,
        cause: `${reader} showed ${value}, and lost it although no action removed it.`,
      };
    case "ignored":
      return {
        title: "A device received an edit, but did not apply it",
        cause: `${reader} receives ${value}, but never shows it.`,
      };
    case "not forwarded":
      return {
        title: "An edit reached the server, but never reached another device",
        cause: `The server receives ${value}, but no message that reaches ${reader} contains it.`,
      };
    case "resurrected":
      return { title: `A removal${when} was undone`, cause: `${writer} removed ${value}, and later showed it again.` };
    case "removal missed":
      return {
        title: `A removal${when} never took effect on another device`,
        cause: `${writer} removed ${value}, but ${reader} still shows it.`,
      };
  }
}
