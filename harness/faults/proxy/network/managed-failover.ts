import { READ_ONLY } from "../../../redis/error-replies.ts";
import { type CommandAction, type Link, type LinkFault, networkFault, type Shaper } from "../network-fault.ts";
import type { Command } from "../resp/command.ts";

/**
 * Simulates a managed service's failover with a single server. New connections see that server as the new primary,
 * while the proxy makes it look like an up-to-date read-only replica to existing ones. No write is lost.
 */
export const managedFailover = networkFault({
  name: "managed-failover",
  summary:
    "A failover that keeps the server's address: new connections reach the new primary, open ones stay on the demoted server until they are closed",
  parameters: {
    old: {
      type: "enum",
      summary:
        "How the demoted server answers open connections. read-only: READONLY for every write. closed: READONLY once, then the connection closes, as ElastiCache does by default. silent: no answer at all",
      values: ["read-only", "closed", "silent"],
      default: "read-only",
    },
  },
  targets: ["node", "link", "client"],
  topologies: ["single", "replicated", "redlock", "external"],
  lasts: false,
  readsCommands: true,
  harmsQueue: true,
  onlyByName: true,
  style: { colour: "redis", pattern: "solid" },
  effects: () => ({ link: "interrupted" }),
  prepare:
    ({ old }) =>
    (link) => {
      if (link.source.startsWith("node:")) return {};
      if (old === "read-only") return demoted(link);
      if (old === "closed") return { ...demoted(link), shape: { replies: closeAtRefusal(link) } };
      link.silence();
      return {};
    },
});

const errorReply = (text: string) => Buffer.from(`-${text}\r\n`);
const REFUSED: CommandAction = { kind: "answer", bytes: errorReply(READ_ONLY) };
const UNBLOCKED = "UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)";
const ROLE = Buffer.from("*5\r\n$5\r\nslave\r\n$9\r\n127.0.0.1\r\n:6379\r\n$9\r\nconnected\r\n:0\r\n");

function demoted(link: Link): LinkFault {
  // When Redis becomes a replica, it disconnects blocked clients with an UNBLOCKED error.
  if (link.isBlocked()) link.close(errorReply(UNBLOCKED));
  return { command: asReplica };
}

/**
 * Closes the connection after a READONLY error, like ElastiCache's `close-on-replica-write`. It scans replies, because
 * a request does not show whether a script will write.
 */
function closeAtRefusal(link: Link): Shaper {
  let isRefused = false;
  return (bytes, dueMs, pass) => {
    if (isRefused) return;
    const at = bytes.indexOf(`-${READ_ONLY}`);
    isRefused = at === 0 || bytes[at - 1] === LINE_FEED;
    pass(isRefused ? bytes.subarray(0, bytes.indexOf(LINE_FEED, at) + 1) : bytes, dueMs);
    if (isRefused) link.after("replies", () => link.close());
  };
}

const LINE_FEED = 10;

function asReplica(command: Command): CommandAction | undefined {
  const { name } = command;
  if (command.writes) return REFUSED;
  if (name === "ROLE") return { kind: "edit-reply", edit: (reply) => (isRoleOfPrimary(reply) ? ROLE : reply) };
  if (name === "INFO") return { kind: "edit-reply", edit: infoOfReplica };
  // Only the server knows whether a script writes. Send it as EVAL_RO or the like, so that it fails at its first write,
  // as on a replica.
  if (SCRIPT_CALLS.has(name)) return { kind: "edit-reply", sentAs: `${name}_RO`, edit: withReadOnlyErrors };
  return undefined;
}

const SCRIPT_CALLS: ReadonlySet<string> = new Set(["EVAL", "EVALSHA", "FCALL"]);

/**
 * Matches the errors for a write in a read-only script. Redis 6.2 lacks the `_RO` commands, so there every script is
 * treated as writing.
 */
const SCRIPT_WROTE =
  /^-ERR (?:Write commands are not allowed from read-only scripts\.|Can not execute a script with write flag[^\r]*|unknown command .\w+_RO[^\r]*)/gm;

const withReadOnlyErrors = (reply: Buffer): Buffer =>
  Buffer.from(reply.toString("latin1").replace(SCRIPT_WROTE, `-${READ_ONLY}`), "latin1");

const isRoleOfPrimary = (reply: Buffer): boolean => reply.toString("latin1").startsWith("*3\r\n$6\r\nmaster\r\n");

function infoOfReplica(reply: Buffer): Buffer {
  const [, type, info] = /^([$=])\d+\r\n(.*)\r\n$/s.exec(reply.toString("latin1")) ?? [];
  if (info === undefined) return reply;
  const edited = info.replace(/^role:master/m, "role:slave\r\nmaster_link_status:up");
  return Buffer.from(`${type}${edited.length}\r\n${edited}\r\n`, "latin1");
}
