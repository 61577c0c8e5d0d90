// The equivalent command of an action. The server renders it, so the rules of quoting exist only there.
import { patch } from "./patch.js";

const TYPING_PAUSE_MS = 100;
const RETRY_MS = 2_000;
const COPIED_LABEL_MS = 2_000;

/**
 * @param {HTMLFormElement} form
 * @param {string} url Receives the fields, and responds with the HTML of the command.
 */
export function updateCommandOnInput(form, url) {
  const output = form.querySelector("#command");
  if (!output) return;
  let request = new AbortController();

  /** @param {number} delayMs */
  const update = async (delayMs) => {
    request.abort();
    request = new AbortController();
    const { signal } = request;
    output.ariaBusy = "true";
    await new Promise((resolve) => setTimeout(resolve, delayMs));
    try {
      const body = fieldsWithoutPasswords(form);
      const response = await fetch(url, { method: "POST", body, signal, redirect: "manual" });
      // The preceding command must not stay: it does something else than the form.
      if (response.ok) patch(output, await response.text());
      else if (response.status === 503) throw new Error("the node is busy");
      else output.textContent = "Not available: the input is too large, or the session has ended.";
      output.ariaBusy = null;
    } catch {
      if (signal.aborted) return;
      output.textContent = "Not available: the node is unreachable or busy.";
      update(RETRY_MS);
    }
  };

  form.addEventListener("input", () => update(TYPING_PAUSE_MS));
  // The Back button restores the fields without an input event.
  const rendered = fieldsWithoutPasswords(form).toString();
  addEventListener("pageshow", () => {
    if (fieldsWithoutPasswords(form).toString() !== rendered) update(0);
  });
}

/** @param {Element} button */
export async function copyCommand(button) {
  const code = button.parentElement?.querySelector("code");
  if (!code) return;
  try {
    await navigator.clipboard.writeText(code.textContent);
    button.textContent = "Copied";
  } catch {
    // Over plain HTTP, only localhost has the Clipboard API.
    getSelection()?.selectAllChildren(code);
    button.textContent = document.execCommand("copy") ? "Copied" : "Selected";
  }
  setTimeout(() => (button.textContent = "Copy"), COPIED_LABEL_MS);
}

/** @param {HTMLFormElement} form */
function fieldsWithoutPasswords(form) {
  const fields = new URLSearchParams();
  for (const [name, value] of new FormData(form)) fields.append(name, String(value));
  for (const input of form.querySelectorAll("input")) {
    if (input.type === "password") fields.delete(input.name);
  }
  return fields;
}
