// The stream of server-sent events of a page, and the banner that reports its failure.
// It uses fetch, because EventSource neither exposes an HTTP error nor reconnects after one.

/** The node sends an event every 2 s. */
const SILENCE_TIMEOUT_MS = 12_000;
const RETRY_MIN_MS = 500;
const RETRY_MAX_MS = 4_000;
/** No event reports a cancelled navigation, so a page that is still open reconnects after this time. */
const NAVIGATION_PAUSE_MS = 4_000;

/** @typedef {(event: string, data: string) => void} Listener */

/**
 * Passes events to `listener`, and reconnects until the returned function is called or a permission is denied.
 * A page that is hidden or being left has no stream, because all tabs share six connections to a host.
 * @param {() => string} url Called for each connection.
 * @param {Listener} listener
 * @returns {() => void}
 */
export function subscribe(url, listener) {
  let visible = new AbortController();
  const restart = (delayMs = 0) => {
    visible.abort();
    visible = new AbortController();
    showState("");
    if (!document.hidden) follow(url, listener, visible.signal, delayMs);
  };
  const subscription = new AbortController();
  const { signal } = subscription;
  document.addEventListener("visibilitychange", () => restart(), { signal });
  addEventListener("beforeunload", () => restart(NAVIGATION_PAUSE_MS), { signal });
  restart();
  return () => {
    subscription.abort();
    visible.abort();
    showState("");
  };
}

/**
 * @param {() => string} url
 * @param {Listener} listener
 * @param {AbortSignal} signal
 * @param {number} delayMs
 */
async function follow(url, listener, signal, delayMs) {
  await new Promise((resolve) => setTimeout(resolve, delayMs));
  let retryMs = RETRY_MIN_MS;
  while (!signal.aborted) {
    for await (const { event, data } of connect(url(), signal)) {
      if (signal.aborted) return;
      if (event === "reload") return location.reload();
      if (event === "denied") {
        // The listener may end the subscription, which clears the banner.
        listener(event, data);
        return showState("Not allowed", `${data} Then reload this page.`);
      }
      if (event === "problem") {
        showState("Stale", `${data.replace(/\.?\s*$/, ".")} This page may be out of date. Retrying…`);
      } else if (event !== "ping") {
        retryMs = RETRY_MIN_MS;
        showState("Live");
        if (event !== "tick") listener(event, data);
      }
    }
    await new Promise((resolve) => setTimeout(resolve, retryMs));
    retryMs = Math.min(2 * retryMs, RETRY_MAX_MS);
  }
}

/**
 * Yields the events of one connection. The last one is the reason for its end.
 * @param {string} url
 * @param {AbortSignal} signal
 * @returns {AsyncGenerator<{ event: string, data: string }>}
 */
async function* connect(url, signal) {
  const lost = { event: "problem", data: "The connection to the node is lost." };
  const silence = new AbortController();
  const startTimer = () => setTimeout(() => silence.abort(), SILENCE_TIMEOUT_MS);
  let timer = startTimer();
  try {
    const response = await fetch(url, {
      headers: { Accept: "text/event-stream" },
      cache: "no-store",
      redirect: "manual",
      signal: AbortSignal.any([signal, silence.signal]),
    });
    if (!response.ok || !response.body) {
      // A proxy with a login of its own redirects to it.
      const needsLogin = response.status === 401 || response.type === "opaqueredirect";
      yield { event: needsLogin ? "reload" : "problem", data: await reason(response) };
      return;
    }
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
    let incomplete = "";
    let last;
    for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
      clearTimeout(timer);
      timer = startTimer();
      const blocks = (incomplete + chunk.value).split("\n\n");
      incomplete = blocks.pop() ?? "";
      for (last of blocks.map(parse)) yield last;
    }
    if (last?.event !== "problem") yield lost;
  } catch {
    yield silence.signal.aborted ? { event: "problem", data: "The node does not respond." } : lost;
  } finally {
    clearTimeout(timer);
    silence.abort();
  }
}

/**
 * The node explains an error in plain text. A proxy responds with a page of its own.
 * @param {Response} response
 */
async function reason(response) {
  const isText = response.headers.get("Content-Type")?.startsWith("text/plain");
  return (isText && (await response.text())) || `The update failed with HTTP status ${response.status}.`;
}

/** @param {string} block The lines of one event. */
function parse(block) {
  /** @param {string} prefix */
  const field = (prefix) =>
    block
      .split("\n")
      .filter((line) => line.startsWith(prefix))
      .map((line) => line.slice(prefix.length).replace(/^ /, ""))
      .join("\n");
  return { event: field("event:") || "ping", data: field("data:") };
}

/**
 * @param {"Live" | "Stale" | "Not allowed" | ""} state
 * @param {string} problem
 */
function showState(state, problem = "") {
  const indicator = document.getElementById("connection");
  const banner = document.getElementById("banner");
  if (!indicator || !banner) return;
  indicator.textContent = state;
  indicator.className = state && (problem ? "warning" : "good");
  // Screen readers announce every assignment.
  if (banner.textContent !== problem) banner.textContent = problem;
}
