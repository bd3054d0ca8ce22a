// The API tests of the shop that `harness init scenario` writes.
import assert from "node:assert/strict";

const post = (path, init) => fetch(process.env.BASE_URL + path, { method: "POST", ...init });

const login = await post("/login", { body: JSON.stringify({ name: "ann" }) });
const headers = { cookie: login.headers.get("set-cookie") };
assert.equal((await post("/coupons/ONCE", { headers })).status, 200);
assert.equal((await post("/coupons/ONCE", { headers })).status, 410);
