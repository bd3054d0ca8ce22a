import { describe, expect, it } from "vitest";
import { PendingReplies, type ReplyFault } from "../../../../harness/faults/proxy/connection/pending-replies.ts";
import { commandKind } from "../../../../harness/faults/proxy/resp/command.ts";
import { ReplyFramer, RequestFramer } from "../../../../harness/faults/proxy/resp/framers.ts";
import { encodeRequest } from "../../../../harness/redis/encode-request.ts";

/**
 * Feeds commands and RESP replies to PendingReplies. `receive` returns the command that each frame answers, or
 * `undefined`.
 */
function conversation() {
  const pending = new PendingReplies();
  const sent = new Map<object, string>();
  let current = "";
  const requests = new RequestFramer((frame) => {
    const fault = { action: { kind: "delay-reply", ms: 0 } } as ReplyFault;
    sent.set(fault, current);
    pending.expect(commandKind(frame), frame, [fault]);
  });
  let answered: (string | undefined)[] = [];
  const replies = new ReplyFramer((frame) => {
    const fault = pending.match(frame)?.faults?.[0];
    answered.push(fault && sent.get(fault));
  });
  return {
    pending,
    send(...commands: string[]) {
      for (const command of commands) {
        current = command;
        requests.scan(encodeRequest(command.split(" ")));
      }
    },
    receive(text: string) {
      answered = [];
      replies.scan(Buffer.from(text));
      return answered;
    },
  };
}

const array = (...words: string[]) =>
  `*${words.length}\r\n${words.map((word) => (word.startsWith(":") ? `${word}\r\n` : `$${word.length}\r\n${word}\r\n`)).join("")}`;
const push = (...words: string[]) => array(...words).replace("*", ">");

describe("matching Redis replies to pending commands", () => {
  it("pairs them in order", () => {
    const { send, receive, pending } = conversation();
    send("SET a 1", "GET a", "PING");
    expect(receive("+OK\r\n$1\r\n1\r\n")).toEqual(["SET a 1", "GET a"]);
    expect(pending.length).toBe(1);
    expect(receive("+PONG\r\n")).toEqual(["PING"]);
  });

  it("expects one reply for each command of a transaction", () => {
    const { send, receive } = conversation();
    send("MULTI", "SET a 1", "EXEC", "PING");
    expect(receive("+OK\r\n+QUEUED\r\n*1\r\n+OK\r\n+PONG\r\n")).toEqual(["MULTI", "SET a 1", "EXEC", "PING"]);
  });

  it("attributes the EXEC reply to all commands of the transaction if the keepsRequests option is set", () => {
    const pending = new PendingReplies({ keepsRequests: true });
    const requests = new RequestFramer((frame) => pending.expect(commandKind(frame), frame));
    const answered: unknown[] = [];
    const replies = new ReplyFramer((frame) => answered.push(pending.match(frame)?.requests));
    for (const command of ["GET a", "MULTI", "DEL a", "EXEC", "PING"]) requests.scan(encodeRequest(command.split(" ")));
    replies.scan(Buffer.from("$1\r\n1\r\n+OK\r\n+QUEUED\r\n*1\r\n:1\r\n+PONG\r\n"));
    expect(answered).toEqual([[["GET", "a"]], undefined, undefined, [["MULTI"], ["DEL", "a"], ["EXEC"]], [["PING"]]]);
  });

  it("expects no replies after CLIENT REPLY OFF, and none for the command after CLIENT REPLY SKIP", () => {
    const { send, receive } = conversation();
    send("CLIENT REPLY OFF", "SET a 1", "SET b 1", "CLIENT REPLY ON", "PING");
    expect(receive("+OK\r\n+PONG\r\n")).toEqual(["CLIENT REPLY ON", "PING"]);
    send("CLIENT REPLY SKIP", "SET a 1", "ECHO 1");
    expect(receive("$1\r\n1\r\n")).toEqual(["ECHO 1"]);
    send("CLIENT REPLY SKIP", "CLIENT REPLY SKIP", "SET a 1", "ECHO 2");
    expect(receive("$1\r\n2\r\n")).toEqual(["ECHO 2"]);
    send("CLIENT GETNAME");
    expect(receive("$-1\r\n")).toEqual(["CLIENT GETNAME"]);
  });

  it("expects one SUBSCRIBE confirmation per channel, and skips pub/sub messages (RESP2)", () => {
    const { send, receive } = conversation();
    send("SUBSCRIBE a b", "PING");
    expect(receive(array("subscribe", "a", ":1"))).toEqual([undefined]);
    expect(receive(array("message", "a", "hello"))).toEqual([undefined]);
    expect(receive(array("subscribe", "b", ":2"))).toEqual(["SUBSCRIBE a b"]);
    expect(receive(array("pong", ""))).toEqual(["PING"]);
    send("UNSUBSCRIBE", "LRANGE l 0 -1");
    expect(receive(array("unsubscribe", "a", ":1"))).toEqual([undefined]);
    expect(receive(array("unsubscribe", "b", ":0"))).toEqual(["UNSUBSCRIBE"]);
    expect(receive(array("message", "a", "no message but a list"))).toEqual(["LRANGE l 0 -1"]);
  });

  it("expects one confirmation for an UNSUBSCRIBE without subscriptions", () => {
    const { send, receive } = conversation();
    send("UNSUBSCRIBE", "PING");
    expect(receive("*3\r\n$11\r\nunsubscribe\r\n$-1\r\n:0\r\n+PONG\r\n")).toEqual(["UNSUBSCRIBE", "PING"]);
  });

  it("treats an error as the complete reply to a multi-channel SUBSCRIBE", () => {
    const { send, receive } = conversation();
    send("SUBSCRIBE a b", "PING");
    expect(receive("-NOPERM no\r\n+PONG\r\n")).toEqual(["SUBSCRIBE a b", "PING"]);
  });

  it("skips RESP3 pushes, except subscription confirmations", () => {
    const { send, receive } = conversation();
    send("HELLO 3", "SUBSCRIBE a", "GET x");
    expect(receive("%1\r\n+proto\r\n:3\r\n")).toEqual(["HELLO 3"]);
    expect(receive(push("invalidate", "x"))).toEqual([undefined]);
    expect(receive(push("subscribe", "a", ":1"))).toEqual(["SUBSCRIBE a"]);
    expect(receive(push("message", "a", "m") + array("message", "a", "list"))).toEqual([undefined, "GET x"]);
  });

  it("skips MONITOR output", () => {
    const { send, receive } = conversation();
    send("MONITOR", "PING");
    const line = '+1700000000.123456 [0 127.0.0.1:1] "GET" "x"\r\n';
    expect(receive(`+OK\r\n${line}+PONG\r\n${line}`)).toEqual(["MONITOR", undefined, "PING", undefined]);
  });

  it("forgets subscriptions, MONITOR and CLIENT REPLY at RESET", () => {
    const { send, receive } = conversation();
    send("SUBSCRIBE a");
    receive(array("subscribe", "a", ":1"));
    send("CLIENT REPLY OFF", "RESET", "LRANGE l 0 -1");
    expect(receive(`+RESET\r\n${array("message", "a", "x")}`)).toEqual(["RESET", "LRANGE l 0 -1"]);
  });

  it("tolerates an unsolicited error, but stops tracking after any other unsolicited reply", () => {
    const { send, receive, pending } = conversation();
    expect(receive("-ERR max number of clients reached\r\n")).toEqual([undefined]);
    send("PING");
    receive("+PONG\r\n");
    expect(pending.isLost).toBe(false);
    receive("+OK\r\n");
    expect(pending.isLost).toBe(true);
  });

  it("keeps a reply injected by the proxy in pipeline order", () => {
    const { send, receive, pending } = conversation();
    send("PING");
    pending.insertAnswer(Buffer.from("-ERR own\r\n"));
    send("GET a");
    expect(pending.takeAnswer()).toBeUndefined();
    expect(receive("+PONG\r\n")).toEqual(["PING"]);
    expect(String(pending.takeAnswer())).toBe("-ERR own\r\n");
    expect(receive("$-1\r\n")).toEqual(["GET a"]);
    expect(pending.special).toBe(0);
  });
});
