// Follows the code of docs/rest-clients.md and docs/recipes.md, and runs the other recipes with the example client.
import assert from "node:assert/strict";
import { watch } from "./client.mts";

const own = `shop/${crypto.randomUUID()}/`;
const kv = `/v1/kv/${own}`;

async function transaction(...lines) {
  const answer = await call("POST", "/v1/batch?atomic=true&current=true", lines.map((l) => JSON.stringify(l)).join("\n"));
  return String(answer.body).trim().split("\n").map((line) => JSON.parse(line));
}

// one-time token, sliding session
const token = await issue("ann");
const results = await Promise.all(Array.from({ length: 5 }, () => redeem(token).catch((error) => error.code)));
assert.deepEqual(results.sort(), ["ann", "not_found", "not_found", "not_found", "not_found"]);
const session = crypto.randomUUID();
await call("PUT", `/v1/kv/shop/session:${session}?ttl=1m`, "cart");
const expires = async () => (await transaction({ op: "get", key: `shop/session:${session}` }))[0].expires;
const before = await expires();
assert.equal(String(await loadSession(session)), "cart");
assert((await expires()) > before);
await assert.rejects(loadSession("other"), { code: "not_found" });

// transfer
await transaction({ key: `${own}ann`, value: "100" }, { key: `${own}bob`, value: "0" });
const accounts = await transaction({ op: "get", key: `${own}ann` }, { op: "get", key: `${own}bob` });
const move = accounts.map(({ key, version }) => ({ key, value: "50", if_version: version }));
await transaction(...move);
await assert.rejects(transaction(...move), (error) => error.keys.map((k) => k.value).join() === "50,50");

// lock, leader election
const refused = { code: "precondition_failed" };
const held = await call("PUT", `${kv}leader?ttl=1m`, "a", { "If-None-Match": "*" });
await assert.rejects(call("PUT", `${kv}leader?ttl=1m`, "b", { "If-None-Match": "*" }), refused);
assert.equal((await call("GET", `${kv}leader?wait=10ms`, undefined, { "If-None-Match": "*" })).status, 304);
await call("PATCH", `${kv}leader?ttl=1m`, undefined, { "If-Match": held.etag });
await assert.rejects(call("DELETE", `${kv}leader`, undefined, { "If-Match": held.etag }), refused);

// rate limit
for (const count of [1, 2]) assert.equal(Number((await call("POST", `${kv}rate?incr=1&ttl=60s`)).body), count);

// service discovery, cache
await assert.rejects(call("PATCH", `${kv}web/1?ttl=1m`), { code: "not_found" });
await call("PUT", `${kv}web/1?ttl=1m`, "here");
const seen = [];
for await (const { event, key, value } of watch(`${own}web/`, { skip_renewals: "true" })) {
  if (key) seen.push(value ?? event);
  if (event === "delete") break;
  if (event !== "synced") continue;
  await call("PATCH", `${kv}web/1?ttl=1m`);
  await call("DELETE", `${kv}web/1`);
}
assert.deepEqual(seen, ["here", "delete"]);
