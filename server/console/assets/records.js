// The list of records. The events of a search replace its rows, and those of a live tail add some at the top.
import { patch } from "./patch.js";
import { subscribe } from "./stream.js";

/** A live tail drops older rows. */
const ROWS_MAX = 500;

const list = element("records");
const rows = element("rows");
const button = element("stop");
let source = list.dataset.source ?? "";
let unsubscribe = subscribe(() => source, update);

button.addEventListener("click", () => setState(list.dataset.state === "running" ? "stopped" : "running"));

// The keyboard causes a click too.
rows.addEventListener("click", (event) => {
  const { target } = event;
  if (!(target instanceof Element)) return;
  const row = target.closest("details");
  if (row && !row.open) {
    // New rows would push this one out of sight.
    if (list.matches(".live")) setState("stopped");
    showRecord(row, row.dataset.key ?? "");
  } else if (row && target.matches(".tabs a") && !event.ctrlKey && !event.metaKey) {
    event.preventDefault();
    showRecord(row, target.getAttribute("href") ?? "");
  }
});

/**
 * @param {string} event
 * @param {string} data
 */
function update(event, data) {
  if (event === "denied") {
    unsubscribe();
    return list.remove();
  }
  /** @type {{ rows: string, status: string, notices: string, footer?: string, resume?: string }} */
  const parts = JSON.parse(data);
  if (parts.resume) {
    source = parts.resume;
    rows.insertAdjacentHTML("afterbegin", parts.rows);
    while (rows.childElementCount > ROWS_MAX) rows.lastElementChild?.remove();
  } else {
    patch(rows, parts.rows);
  }
  patch(element("status"), parts.status);
  patch(element("notices"), parts.notices);
  patch(element("footer"), parts.footer ?? "");
  if (event === "end") setState("ended");
}

/** @param {"running" | "stopped" | "ended"} state */
function setState(state) {
  unsubscribe();
  if (state === "running") unsubscribe = subscribe(() => source, update);
  list.dataset.state = state;
  button.textContent = state === "running" ? "Stop" : (button.dataset.restart ?? "");
}

/**
 * Fills a row from the page of its record. After a failure, that page has the reason or the login.
 * @param {HTMLDetailsElement} row
 * @param {string} url
 */
async function showRecord(row, url) {
  const page = document.createElement("template");
  page.innerHTML = await fetch(url)
    .then((response) => response.text())
    .catch(() => "");
  const [record, region] = [page.content.querySelector(".record"), row.lastElementChild];
  if (record && region) return patch(region, record.outerHTML);
  const link = document.createElement("a");
  link.href = url;
  link.textContent = "The record could not be loaded. Open its page.";
  region?.replaceChildren(link);
}

/** @param {string} id */
function element(id) {
  const found = document.getElementById(id);
  if (!found) throw new Error(`the page has no element ${id}`);
  return found;
}
