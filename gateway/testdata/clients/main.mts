// This program uses the types that the script check generates.
import { equal } from "node:assert/strict";
import createClient from "openapi-fetch";
import type { paths } from "./kring.js";

const c = createClient<paths>({ baseUrl: process.env.KRING_ADDR });
const json = createClient<paths, "application/json">({ baseUrl: process.env.KRING_ADDR }); // for calls that can also stream
const kv = "/v1/kv-base64/{key}";
for (const text of ["a/b", "a?b", "a#b", "..", "%2e"]) {
  const path = { key: Buffer.from(text).toString("base64url") };
  const put = await c.PUT(kv, { params: { path }, body: text, bodySerializer: (body) => body, headers: { "Content-Type": "text/plain" } });
  equal(put.response.status, 201);
  const touch = { params: { path, query: { ttl: "1h" }, header: { "If-Match": put.response.headers.get("ETag")! } } };
  equal((await c.PATCH(kv, touch)).response.status, 204);
  equal((await c.PATCH(kv, touch)).error?.code, "precondition_failed");
  equal((await c.GET(kv, { params: { path }, parseAs: "text" })).data, text);
  const met = await c.PATCH(kv, { params: { ...touch.params, query: { ttl: "1h", current: true } } });
  equal(met.error?.keys?.[0].value, text);
  equal((await json.GET("/v1/kv", { params: { query: { separator: text[0] } } })).data?.prefixes?.[0], text[0]);
  const prefix = { params: { query: { prefix: text } } };
  equal((await json.GET("/v1/kv", prefix)).data?.keys?.[0].key, text);
  equal((await c.DELETE(kv, { params: { path } })).response.status, 204);
  equal((await c.POST(kv, { params: { path, query: { incr: -2, ttl: "1h" } }, parseAs: "text" })).data, "-2");
  equal((await json.DELETE("/v1/kv", prefix)).data?.deleted, 1);
}
equal((await c.GET("/v1/cluster/members")).data?.nodes.length, 3);
equal((await c.PUT("/v1/cluster/rebalance", { body: { transfers: 9 } })).data?.transfers, 9);
console.log("TypeScript: ok");
