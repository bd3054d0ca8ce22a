import { expect, test } from "vitest";
import { Batcher } from "../../harness/postgres/batches.ts";
import { encode, encodeStartup, int32 } from "../../harness/postgres/protocol.ts";
import { StatementLog } from "../../harness/postgres/statement-log.ts";

const int16 = (value) => int32(value).subarray(2);
const [BYTEA, BIGINT, SMALLINT, INTEGER] = [17, 20, 21, 23];

/**
 * Returns the timeline's text for a statement with these bound values. It is prepared in a separate batch, like a
 * reused statement.
 */
function show(types, formats, values) {
  const list = (items) => Buffer.concat([int16(items.length), ...items]);
  const sql = `select ${values.map((_, at) => `$${at + 1}`).join(", ")}`;
  const sized = values.map((value) => Buffer.concat([int32(value.length), value]));
  const messages = [
    encodeStartup([]),
    encode("P", "s1", sql, list(types.map(int32))),
    encode("S"),
    encode("B", "", "s1", list(formats.map(int16)), list(sized), list([])),
    encode("E", "", int32(0)),
    encode("S"),
  ];
  const texts = [];
  new StatementLog((_, text) => texts.push(text)).sent(new Batcher().push(Buffer.concat(messages)).at(-1));
  return texts[0];
}

test("the timeline shows binary integer SQL parameters as numbers, even if their bytes look like text", () => {
  const values = [int16(70), int16(0x3132), int32(-5), Buffer.concat([int32(1), int32(0)])];
  expect(show([SMALLINT, SMALLINT, INTEGER, BIGINT], [1], values)).toBe("SELECT 70, 12594, -5, 4294967296");
});

test("the timeline does not decode text, bytea or untyped SQL parameters as binary integers", () => {
  expect(show([SMALLINT], [], [Buffer.from("12")])).toBe("SELECT 12");
  expect(show([SMALLINT, BYTEA], [0, 1, 1], [Buffer.from("12"), int16(7), int16(7)])).toBe(
    "SELECT 12, (2 bytes), (2 bytes)",
  );
});
