// A client for Kring's REST API that survives the loss of a gateway. It needs only Node.js 26.
//
// Set KRING_ADDR (gateways, separated by commas), and KRING_TOKEN and NODE_EXTRA_CA_CERTS if the cluster needs them. Then run:
//     node client.mts incr KEY
//     node client.mts watch PREFIX
import { createInterface } from "node:readline";
import { Readable } from "node:stream";
import { setTimeout as sleep } from "node:timers/promises";

const { KRING_ADDR, KRING_TOKEN } = process.env;
if (!KRING_ADDR) throw new Error("set KRING_ADDR");
const gateways = KRING_ADDR.split(",").map((address) => new URL(address).href.replace(/\/$/, ""));
let current = 0; // the gateway that requests try first

type Problem = { code?: string; detail?: string; error?: string; retryable?: boolean; keys?: Fields[] };
type Fields = Record<string, string>;
export type Answer = { status: number; body: Buffer; etag: string }; // etag is the version, for If-Match and If-None-Match
export type WatchEvent = { event: string; key?: string; value?: string; version?: number; position?: string };

/** An error from a gateway, or from a proxy in front of it. */
export class KringError extends Error {
  code?: string; // such as "not_found"
  retryable: boolean;
  retryAfter: number;
  keys?: Fields[]; // after a 412: the present versions

  constructor(problem: Problem, retryAfter = 0) {
    super(problem.detail ?? problem.error);
    this.code = problem.code;
    this.retryable = problem.retryable ?? false;
    this.retryAfter = retryAfter;
    this.keys = problem.keys;
  }
}

async function send(gateway: number, path: string, headers: Fields, init: RequestInit): Promise<Response> {
  if (KRING_TOKEN) headers = { Authorization: `Bearer ${KRING_TOKEN}`, ...headers };
  // A proxy's redirect is an error. fetch would turn a POST into a GET, whose success says nothing about the write.
  const response = await fetch(gateways[gateway] + path, { ...init, headers, redirect: "manual" });
  if (response.ok || response.status === 304) return response;
  const text = await response.text();
  const problem: Problem =
    text && response.headers.get("Content-Type")?.startsWith("application/problem+json")
      ? JSON.parse(text)
      : { detail: `HTTP ${response.status}`, retryable: response.status >= 500 };
  throw new KringError(problem, Number(response.headers.get("Retry-After")) || 0);
}

/** Throws a final error. After any other, it selects the next gateway and pauses. */
async function failOver(gateway: number, error: unknown): Promise<void> {
  if (error instanceof KringError && !error.retryable) throw error;
  console.error(`${gateways[gateway]}: ${(error instanceof Error && error.cause) || error}`);
  current = (gateway + 1) % gateways.length;
  await sleep(Math.max(200, error instanceof KringError ? error.retryAfter * 1000 : 0));
}

/** Sends a request for one key or a transaction, and retries it for a minute. A write is applied at most once. */
export async function call(method: string, path: string, body?: string | Uint8Array<ArrayBuffer>, headers: Fields = {}): Promise<Answer> {
  // All attempts have the same Idempotency-Key, which the cluster remembers for 10 minutes.
  headers = { "Idempotency-Key": crypto.randomUUID(), "Request-Timeout": "5s", ...headers };
  const deadline = performance.now() + 60_000;
  const timeout = new URL(path, gateways[0]).searchParams.has("wait") ? 60_000 : 10_000;
  while (performance.now() < deadline) {
    const gateway = current;
    try {
      const response = await send(gateway, path, headers, { method, body, signal: AbortSignal.timeout(timeout) });
      return { status: response.status, body: Buffer.from(await response.arrayBuffer()), etag: response.headers.get("ETag") ?? "" };
    } catch (error) {
      await failOver(gateway, error);
    }
  }
  throw new Error("no attempt has succeeded; a write may still have been applied");
}

/** Yields the current keys, and then every change. Events can repeat after a broken connection. */
export async function* watch(prefix: string, options: Fields = {}): AsyncGenerator<WatchEvent> {
  const query = new URLSearchParams({ prefix, initial: "true", values: "true", ...options });
  for (;;) {
    const gateway = current;
    const connection = new AbortController();
    // A gateway sends a position at least every 15 s, so a longer silence means that it is gone.
    const silence = setTimeout(() => connection.abort(), 45_000);
    try {
      const response = await send(gateway, `/v1/watch?${query}`, { Accept: "application/x-ndjson" }, { signal: connection.signal });
      const input = Readable.from(response.body!).on("error", () => {}); // the loop below throws the error
      const lines = createInterface({ input }).on("error", () => {}); // a caller that leaves the loop aborts the input
      for await (const line of lines) {
        silence.refresh();
        if (!line.trim()) continue;
        const event: WatchEvent & Problem = JSON.parse(line);
        if (event.event === "error") throw new KringError(event);
        if (event.event !== "position") yield event;
        if (event.position) query.set("since", event.position);
      }
      throw new Error("the watch has ended");
    } catch (error) {
      await failOver(gateway, error);
    } finally {
      clearTimeout(silence);
      connection.abort();
    }
  }
}

if (import.meta.main) {
  const [command, name] = process.argv.slice(2);
  if (command === "incr" && name) {
    console.log(String((await call("POST", `/v1/kv/${encodeURIComponent(name)}?incr=1`)).body).trim());
  } else if (command === "watch" && name !== undefined) {
    for await (const { event, key, value } of watch(name)) console.log([event, key, value].filter(Boolean).join(" "));
  } else {
    throw new Error("usage: node client.mts incr KEY, or watch PREFIX");
  }
}
