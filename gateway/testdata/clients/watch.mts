// Watches a prefix with a library for server-sent events, and prints each event. The library alone resumes the watch. The
// script watches runs this program.
import { EventSource } from "eventsource";
import polyfill from "event-source-polyfill";

const url = `${process.env.KRING_ADDR}/v1/watch?prefix=text/&values=true`;
const headers = { Authorization: `Bearer ${process.env.KRING_TOKEN}` };
console.error = () => {}; // the polyfill logs each broken connection
const source = (
  process.argv[2] === "eventsource"
    ? new EventSource(url, { fetch: (to, init) => fetch(to, { ...init, headers: { ...init.headers, ...headers } }) })
    : new polyfill.EventSourcePolyfill(url, { headers })
) as EventSource;
for (const name of ["put", "delete", "synced", "reset", "position"]) {
  source.addEventListener(name, ({ data }: MessageEvent) => {
    const change: { event: string; key?: string; value?: string } = JSON.parse(data);
    console.log([change.event, change.key, change.value].filter(Boolean).join(" "));
  });
}
setInterval(() => {}, 60_000); // the timer of a reconnection may not keep Node.js running
