// Entry point: selects the view by path and updates the header.
import { ask, bytes, make, moment } from "./shared.js";
import { showSearch } from "./search.js";
import { showTrace } from "./trace.js";

const main = document.getElementById("main");

function show() {
  const trace = location.pathname.match(/^\/trace\/([^/]+)/);
  if (trace) showTrace(main, decodeURIComponent(trace[1]));
  else showSearch(main);
}

async function showState() {
  const state = await ask("/state").catch(() => null);
  const line = document.getElementById("state");
  if (!state) return line.replaceChildren("trace store unavailable");
  const part = Math.round((100 * state.bytes) / state.bytes_limit);
  const parts = [`${state.spans.toLocaleString("en")} spans`, `${bytes(state.bytes)} of ${bytes(state.bytes_limit)} (${part} %)`];
  const evicted = state.evicted_spans > 0 && make(
    "span",
    { class: "evicted", title: `Oldest span: ${moment(state.oldest_start / 1_000)}` },
    `${state.evicted_spans.toLocaleString("en")} spans evicted; oldest from ${moment(state.oldest_start / 1_000)}`,
  );
  line.replaceChildren(parts.join(" · "), ...(evicted ? [" · ", evicted] : []));
}

document.getElementById("jump").addEventListener("submit", (event) => {
  event.preventDefault();
  const id = document.getElementById("trace-id").value.trim();
  const isOrderId = /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/i.test(id);
  const search = new URLSearchParams({ tags: `plumbline.order.id=${id.toLowerCase()}`, lookback: "48h" });
  if (isOrderId) location.href = `/search?${search}`;
  else if (id) location.href = `/trace/${encodeURIComponent(id)}`;
});

document.addEventListener("keydown", (event) => {
  if (event.key === "/" && !/^(INPUT|SELECT|TEXTAREA)$/.test(document.activeElement.tagName)) {
    event.preventDefault();
    document.getElementById("trace-id").focus();
  }
});

show();
// Jaeger can serve this page, too, but has no endpoint for the state.
if (document.getElementById("state")) {
  showState();
  setInterval(showState, 5_000);
}
