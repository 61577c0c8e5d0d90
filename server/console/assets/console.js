// The script of every page. Links and forms also work without it.
import { copyCommand, updateCommandOnInput } from "./command.js";
import { patch } from "./patch.js";
import { subscribe } from "./stream.js";

const stream = document.querySelector("main")?.dataset.stream;
if (stream) subscribe(() => stream, updateRegion);

for (const form of document.forms) {
  if (form.dataset.command) updateCommandOnInput(form, form.dataset.command);
}

document.addEventListener("click", ({ target }) => {
  if (target instanceof Element && target.matches("[data-copy]")) copyCommand(target);
});

document.addEventListener("keydown", (event) => {
  if (event.key !== "/" || event.ctrlKey || event.metaKey) return;
  if (document.activeElement?.matches("input, textarea, select")) return;
  const search = document.querySelector("input[name=q], input[name=text]");
  if (!(search instanceof HTMLInputElement)) return;
  event.preventDefault();
  search.focus();
  search.select();
});

/**
 * @param {string} event
 * @param {string} data
 */
function updateRegion(event, data) {
  if (event !== "region") return;
  /** @type {{ id: string, html: string }} */
  const { id, html } = JSON.parse(data);
  const region = document.querySelector(`[data-region="${CSS.escape(id)}"]`);
  if (region) patch(region, html);
}
