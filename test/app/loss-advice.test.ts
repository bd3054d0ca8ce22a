import { expect, test } from "vitest";
import { adviseOnFailedCall } from "../../harness/jobs/result/loss-advice.ts";

const command = (text, more = {}) => ({ atMs: 0, process: "worker-1", kind: "command", text, ...more });

/** The advice for a job that writes before and after a refused call, and whose retry then skips the call. */
function advise(before, after) {
  const timeline = [
    command(`UPDATE parcels SET ${before} WHERE id = 1`),
    command("POST post.example/labels", { fault: "the provider refuses" }),
    command(`UPDATE parcels SET ${after} WHERE id = 1 AND state NOT IN ('failed', 'sent')`),
    command("SELECT * FROM parcels WHERE id = 1", { reply: "(1, other)", replyWithoutFault: "(1, new)" }),
  ];
  return adviseOnFailedCall({ outcome: "lost", timeline, ending: { state: "retried" } }, "BullMQ or Bull", true);
}

test("a failure that is stored before the last attempt is named as the cause", () => {
  expect(advise("state = running", "state = failed")).toContain("only in the job's last attempt");
});

test.each(["error = Error: 503", "failed = 1", "tries = 1"])("an early marker is still blamed after %s", (after) => {
  expect(advise("state = sent", after)).toContain("mark the job as done after its call");
});
