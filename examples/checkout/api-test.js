import assert from "node:assert/strict";

const response = await fetch(`${process.env.BASE_URL}/checkout`, { method: "POST" });
assert.equal(response.status, 200);
