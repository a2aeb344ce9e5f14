// @ts-check
// Adds playing, dragging, partial page updates and keyboard shortcuts. Every button submits a form,
// so the page also works without this script.
import { redraw } from "./motion.js";

/** @type {Record<string, string>} */
const KEYS = {
  ArrowLeft: "back", h: "back", b: "back", ArrowRight: "forward", l: "forward", s: "loss",
  p: "play", " ": "play", ".": "failing", n: "recoverable", m: "map", c: "compare",
};

const FREE_STEP_MS = 700;

/** @param {string} selector */
const one = (selector) => /** @type {HTMLInputElement} */ (document.querySelector(selector));
const stage = () => /** @type {HTMLFormElement} */ (document.querySelector("form.stage"));
const isFree = () => one(".free") !== null;

/** The pending request. A newer one cancels it, which also stops the server's search. */
let pending = new AbortController();
/** The timer for the next step during playback, or 0 while playback is paused. */
let timer = 0;
/** Whether the user has stopped the playback. If not, a move in free play starts it. */
let isHeld = false;

/** @param {string} text */
function say(text) {
  one("#status").textContent = text;
}

/**
 * Changes `old` to look like `now`. Retained elements keep their focus, drag and open state.
 * @param {ChildNode} old
 * @param {ChildNode} now
 */
function update(old, now) {
  if (!(old instanceof Element && now instanceof Element) || old.tagName !== now.tagName) {
    if (!old.isEqualNode(now)) old.replaceWith(now);
    return;
  }
  if (old instanceof SVGElement) return redraw(old, now);
  const wasSet = old.getAttribute("value");
  for (const name of old.getAttributeNames()) {
    if (name !== "open" && !now.hasAttribute(name)) old.removeAttribute(name);
  }
  for (const { name, value } of now.attributes) old.setAttribute(name, value);
  if (old instanceof HTMLInputElement && !old.matches(":active")) {
    if (old.type === "range" || wasSet !== old.defaultValue) old.value = old.defaultValue;
  }
  const [olds, nows] = [[...old.childNodes], [...now.childNodes]];
  for (const [at, child] of nows.entries()) olds[at] ? update(olds[at], child) : old.append(child);
  for (const child of olds.slice(nows.length)) child.remove();
}

/**
 * Shows the state of a query. Returns false if the request failed or was superseded.
 * @param {string} query
 * @param {"pushState" | "replaceState"} remember
 */
async function show(query, remember) {
  pending.abort();
  pending = new AbortController();
  const slow = setTimeout(say, 300, "Searching…");
  try {
    const response = await fetch(`/view?${query}`, { signal: pending.signal });
    const text = await response.text();
    say(response.ok ? "" : text);
    if (!response.ok) return false;
    const now = new DOMParser().parseFromString(text, "text/html").querySelector("main");
    if (now) update(one("main"), now);
  } catch (error) {
    const isCancelled = error instanceof DOMException && error.name === "AbortError";
    say(isCancelled ? "" : "The Explorer does not respond; start `check explore` again.");
    return false;
  } finally {
    clearTimeout(slow);
  }
  history[remember](null, "", one("main").dataset.address);
  begin();
  return true;
}

/** @param {Record<string, string>} more */
function fields(more) {
  const entries = [...new FormData(stage())].map(([name, value]) => [name, String(value)]);
  return String(new URLSearchParams({ ...Object.fromEntries(entries), ...more }));
}

/** Initializes the page for a newly loaded state. */
function begin() {
  document.title = one("main").dataset.title ?? document.title;
  choose(0);
  if (one("main").hasAttribute("data-play")) play();
}

/** Schedules the next step. A story leaves time to read the current caption. */
function play() {
  const { valueAsNumber: at, max } = one("[name=to]");
  clearTimeout(timer);
  if (!isFree() && at >= Number(max)) return pause();
  isHeld = false;
  document.body.classList.add("playing");
  const letters = at === 0 ? 20 : (one(".caption").textContent ?? "").length;
  const mine = setTimeout(async () => {
    // An idle cluster stays in play, so that it goes on after the user's next move.
    if (one("[data-idle]")) return;
    const isShown = await show(fields(isFree() ? { run: "on" } : { go: String(at + 1) }), "replaceState");
    if (timer !== mine) return;
    if (isShown && !one("[data-waits]")) return play();
    pause();
    // A cluster that waits for the user goes on after the next move.
    isHeld = !isShown;
  }, isFree() ? FREE_STEP_MS : Math.min(800 + 28 * letters, 5000));
  timer = mine;
}

function pause() {
  clearTimeout(timer);
  isHeld = true;
  timer = 0;
  document.body.classList.remove("playing");
}

/**
 * Selects the step that Enter will take. The selection starts on the path's next step.
 * @param {number} by
 */
function choose(by) {
  const all = [...document.querySelectorAll(".next li button")];
  if (!all.length) return;
  const known = all.findIndex((step) => step.classList.contains("chosen"));
  const first = Math.max(0, all.findIndex((step) => step.hasAttribute("data-on-path")));
  const at = known < 0 ? first : (known + by + all.length) % all.length;
  for (const step of all) step.classList.toggle("chosen", step === all[at]);
  if (by) reveal(all[at]);
}

/**
 * Moves the focus within the open menu of a broker.
 * @param {number} by
 */
function offer(by) {
  const all = [...one(":popover-open").querySelectorAll("button")];
  const at = all.findIndex((step) => step === document.activeElement);
  all.at(at < 0 ? Math.min(by, 0) : (at + by) % all.length)?.focus();
}

/** @param {Element} element */
function reveal(element) {
  element.closest("details")?.setAttribute("open", "");
  element.scrollIntoView({ block: "nearest" });
}

addEventListener("submit", async (event) => {
  if (event.target !== stage()) return say("Searching…");
  event.preventDefault();
  const button = /** @type {HTMLButtonElement | null} */ (event.submitter);
  const goesOn = !isHeld && button?.closest(".free");
  pause();
  isHeld = !goesOn;
  one(":popover-open")?.hidePopover();
  const more = button?.name ? { [button.name]: button.value } : {};
  const by = { back: -1, forward: 1 }[button?.dataset.key ?? ""];
  if (by) {
    // Move the slider first, so that repeated presses add up while a response is pending.
    one("[name=to]").stepUp(by);
    more.go = one("[name=to]").value;
  }
  if (button?.dataset.key === "loss") more.play = "on";
  if (!(await show(fields(more), "pushState"))) return;
  if (goesOn) play();
  const result = one(".map") ?? one("pre.warning") ?? (more.play || more.compare ? one(".compared .step") ?? one(".cluster") : null);
  if (result) reveal(result);
});

addEventListener("click", (event) => {
  // A broker's menu applies to the current state, so opening it pauses playback.
  if (/** @type {Element} */ (event.target).matches(".broker")) pause();
  if (event.target !== one("[data-key=play]")) return;
  const { value: at, max } = one("[name=to]");
  if (timer) pause();
  else if (isFree()) play();
  else show(fields(at === max ? { play: "on" } : { go: String(Number(at) + 1) }), "pushState").then((isShown) => isShown && play());
});

addEventListener("input", (event) => {
  if (event.target !== one("[name=to]")) return;
  pause();
  show(fields({ go: one("[name=to]").value }), "replaceState");
});

addEventListener("change", async (event) => {
  const field = /** @type {HTMLInputElement} */ (event.target);
  // A story (a built-in trace) comes with its own protocol, so submit the form at once.
  if (field.matches("#menus select:has([label=stories] :checked)")) field.form?.requestSubmit();
  if (field.id !== "file" || !field.files?.length) return;
  const response = await fetch("/open", { method: "POST", body: field.files[0] });
  field.value = "";
  response.ok ? location.assign(await response.text()) : say(await response.text());
});

addEventListener("keydown", (event) => {
  const { key } = event;
  const target = /** @type {HTMLElement} */ (event.target);
  if (key === "Escape") one("#menus").removeAttribute("open");
  if (!stage() || event.ctrlKey || event.altKey || event.metaKey) return;
  const by = { ArrowDown: 1, j: 1, ArrowUp: -1, k: -1 }[key];
  if (key === "Enter" && target.matches(".tool input")) one(`[name=${target.getAttribute("name")}] + button`).click();
  else if (target.matches("select, input:not([type=range])")) return;
  else if ((key === "Enter" || key === " ") && target.matches("a, button, summary")) return;
  else if (by && one(":popover-open")) offer(by);
  else if (by) choose(by);
  else if (key === "Enter") one(".next .chosen")?.click();
  else if (key === "?") one("#keys").toggleAttribute("open") && reveal(one("#keys dl"));
  else if (key === "/") {
    reveal(one("[name=find]"));
    one("[name=find]").focus();
  } else if (key === "y") navigator.clipboard?.writeText(location.href);
  else if (KEYS[key]) one(`button[data-key=${KEYS[key]}]`)?.click();
  else return;
  event.preventDefault();
});

addEventListener("popstate", () => {
  pause();
  if (stage()) show(location.search.slice(1).replace("&play=on", ""), "replaceState");
});
addEventListener("pageshow", () => say(""));
if (stage()) begin();
if (isFree() && one("[name=to]").max === "0") play();
